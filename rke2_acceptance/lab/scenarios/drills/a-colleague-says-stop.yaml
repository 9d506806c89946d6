name: a STOP file exists next to the lock
expect: {C.5: BLOCKED, C.6: BLOCKED}
faults:
  - stop-file
