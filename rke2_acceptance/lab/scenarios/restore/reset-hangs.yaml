name: the reset hangs without output
expect: {P4: ATTESTED, F6-3: FAIL}
faults:
  - cluster-reset: hangs
  - limit: {name: cluster_reset, value: 1.0}
