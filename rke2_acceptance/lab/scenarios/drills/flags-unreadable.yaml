name: it is unknown whether a latch is set
expect: {C.5: BLOCKED, C.6: BLOCKED}
faults:
  - flags-unreadable
