name: the next pod does not find the data that was written
phase: f
expect: {F2.c: FAIL}
faults:
  - volumes-forget
