name: the snapshot is compressed
expect: {P2: FAIL, P3: BLOCKED, P4: ATTESTED}
faults:
  - snapshot-save: compressed
