name: the pod does not write to an RBD device
phase: f
expect: {F2.b: FAIL}
faults:
  - volumes-are-no-rbd
