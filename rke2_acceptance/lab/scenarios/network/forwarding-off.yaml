name: one node does not forward packets
phase: g
expect: {network: FAIL}
faults:
  - forwarding-off
