name: phase C stopped before cp03
expect: {C.1: FAIL, "C.3[rke-cp03]": FAIL, C.4: FAIL, C.7: FAIL, C.8: UNKNOWN}
phase: c
faults:
  - applied-control-planes: 2
