# Reported on GitHub as rancher/rke2#1084, rancher/rke2#6310.
name: "the reset succeeds and restores nothing: objects created after the snapshot still exist"
expect: {P4: ATTESTED, F6-3: FAIL}
faults:
  - limit: {name: api_port_open, value: 2.0}
  - cluster-reset: without-restore
