name: another save is in progress
expect: {P2: FAIL, P3: BLOCKED, P4: ATTESTED}
faults:
  - snapshot-save: in-progress
