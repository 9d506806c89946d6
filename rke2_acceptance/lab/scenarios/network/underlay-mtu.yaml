name: the MTU of one node is too small for the overlay
phase: g
expect: {network: FAIL}
faults:
  - underlay-mtu
