name: the overlay's UDP port is blocked on one node
phase: g
expect: {network: FAIL}
faults:
  - overlay-blocked
