name: three kinds of workload that are not allowed on a control plane
expect: {C.8: FAIL}
phase: c
faults:
  - platform-pod-on-cp: rke-cp02
  - foreign-pod-on-cp: rke-cp03
  - platform-selector-on-cp: rke-cp01
