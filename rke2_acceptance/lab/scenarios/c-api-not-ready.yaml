name: the VIP leads to an API whose etcd is dead
expect: {C.1: FAIL, C.2: FAIL, C.3: FAIL}
phase: c
faults:
  - vip-held-by: [rke-cp03]
  - api-not-ready: rke-cp03
