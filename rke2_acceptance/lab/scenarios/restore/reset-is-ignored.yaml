# Reported on GitHub as rancher/rke2#934.
name: "the flag has no effect: the server just starts"
expect: {P4: ATTESTED, F6-3: FAIL}
faults:
  - cluster-reset: flag-ignored
  - limit: {name: cluster_reset, value: 1.0}
