name: the save exits 0 without a "saved" line
expect: {P2: FAIL, P3: BLOCKED, P4: ATTESTED}
faults:
  - snapshot-save: no-line
