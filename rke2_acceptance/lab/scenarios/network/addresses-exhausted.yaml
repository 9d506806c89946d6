name: one node has no free pod address
phase: g
expect: {network: FAIL}
faults:
  - pod-addresses-exhausted
