name: another run holds the lock
expect: {C.5: BLOCKED, C.6: BLOCKED}
faults:
  - lock-held
