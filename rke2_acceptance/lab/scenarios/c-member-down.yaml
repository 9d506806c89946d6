# `member list` still prints `started` for a dead member.
name: etcd is dead on cp03
expect: {C.1: FAIL}
phase: c
faults:
  - etcd-member-down: rke-cp03
