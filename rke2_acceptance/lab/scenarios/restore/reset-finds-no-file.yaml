name: the snapshot's path does not exist when the reset begins
expect: {P4: ATTESTED, F6-3: FAIL}
faults:
  - cluster-reset: path-gone
