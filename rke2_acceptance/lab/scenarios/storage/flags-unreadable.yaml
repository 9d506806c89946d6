name: it is unknown whether a CLEANUP STOP is set
phase: f
expect: {F2.enc-ii: BLOCKED}
faults:
  - flags-unreadable:
