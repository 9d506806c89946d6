name: cp01 is not registered in the API
expect: {B.6: FAIL}
phase: b
faults:
  - node-unregistered: rke-cp01
