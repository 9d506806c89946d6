name: the overlay is blocked in one direction between two nodes
phase: g
expect: {network: FAIL}
faults:
  - overlay-blocked-one-way
