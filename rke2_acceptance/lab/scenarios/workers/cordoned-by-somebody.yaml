name: somebody has cordoned the node that would be drained
phase: w
expect: {W-1: BLOCKED}
faults:
  - node-cordoned: {node: rke-platform01}
