# Not in `endpoint health --cluster`, so everything that is listed there is healthy.
name: a member was added and never started
expect: {B.5: FAIL}
phase: c
faults:
  - etcd-unstarted
