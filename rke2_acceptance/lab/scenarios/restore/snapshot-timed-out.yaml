name: the save's client gives up
expect: {P2: UNKNOWN, P3: BLOCKED, P4: ATTESTED}
faults:
  - snapshot-save: timeout
