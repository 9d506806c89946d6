name: two nodes hold the VIP after the quorum was built
expect: {C.3: FAIL}
phase: c
faults:
  - vip-held-by: [rke-cp01, rke-cp03]
