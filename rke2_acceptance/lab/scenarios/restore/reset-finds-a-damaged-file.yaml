name: a bit of the snapshot is flipped when the reset begins
expect: {P4: ATTESTED, F6-3: FAIL}
faults:
  - cluster-reset: file-damaged
