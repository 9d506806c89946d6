name: there is no rule for return traffic, which established connections do not need
expect: {F0.apply: ATTESTED, F1.a: ATTESTED, F1.b: ATTESTED, F1.c: FAIL}
phase: f
faults:
  - ceph-rule-missing: {way: back}
