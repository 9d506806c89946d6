name: the driver's Secret has Ceph's administrator
phase: f
expect: {F2.pre: FAIL}
faults:
  - ceph-user-is-admin
