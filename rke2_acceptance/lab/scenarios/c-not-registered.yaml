name: cp03 never registered
expect: {C.4: FAIL, C.7: FAIL, C.8: UNKNOWN}
phase: c
faults:
  - node-unregistered: rke-cp03
