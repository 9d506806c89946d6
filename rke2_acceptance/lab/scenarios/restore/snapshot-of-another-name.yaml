name: the saved line names another snapshot
expect: {P2: FAIL, P3: BLOCKED, P4: ATTESTED}
faults:
  - snapshot-save: other-name
