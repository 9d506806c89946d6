name: the static pods are not gone in time
expect: {P4: ATTESTED, F6-3: FAIL}
faults:
  - cluster-reset: cleanup-timeout
