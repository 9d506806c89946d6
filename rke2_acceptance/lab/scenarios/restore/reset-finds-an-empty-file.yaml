name: the snapshot is empty when the reset begins; a normal start would come up empty
expect: {P4: ATTESTED, F6-3: FAIL}
faults:
  - cluster-reset: file-empty
