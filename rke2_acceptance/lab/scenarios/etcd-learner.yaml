name: a fourth member is a learner
expect: {B.5: FAIL}
phase: c
faults:
  - etcd-learner
