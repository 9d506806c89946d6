# B.5 counts what is applied: two voters are right here.
name: cp01 and cp02 are applied
expect: {B.5: PASS}
phase: c
faults:
  - applied-control-planes: 2
