name: the tunnel device of one node has been deleted
phase: g
expect: {network: FAIL}
faults:
  - tunnel-deleted
