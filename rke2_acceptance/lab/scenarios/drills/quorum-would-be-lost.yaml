name: one member is dead already; another one must not be stopped
expect: {C.5: FAIL, C.6: BLOCKED}
faults:
  - etcd-member-down: rke-cp03
