name: it is unknown whether a CLEANUP STOP or a latch is set
phase: g
expect: {G.4: BLOCKED}
faults:
  - flags-unreadable:
