name: one node drops the TCP packets of its pods
phase: g
expect: {network: FAIL}
faults:
  - pod-protocol-dropped
