name: the latch of an earlier restore is set
expect: {C.5: BLOCKED, C.6: BLOCKED}
faults:
  - latch-set
