name: the snapshot is truncated when the reset begins
expect: {P4: ATTESTED, F6-3: FAIL}
faults:
  - cluster-reset: file-truncated
