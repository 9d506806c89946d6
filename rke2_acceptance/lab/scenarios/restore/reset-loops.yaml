# Reported on GitHub as rancher/rke2#1574, rancher/rke2#968.
name: the reset repeats connection errors forever
expect: {P4: ATTESTED, F6-3: FAIL}
faults:
  - cluster-reset: loops
  - limit: {name: cluster_reset, value: 1.0}
