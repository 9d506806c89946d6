name: another worker is cordoned, so that it could not take the pods
phase: w
expect: {W-1: FAIL}
faults:
  - node-cordoned: {node: rke-platform03}
