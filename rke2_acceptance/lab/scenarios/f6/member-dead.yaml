name: etcd is dead on cp03, before the acceptance and after the restore
expect: {F6-1: FAIL, P1: BLOCKED, F6-1R: FAIL}
phase: f6
faults:
  - etcd-member-down: rke-cp03
