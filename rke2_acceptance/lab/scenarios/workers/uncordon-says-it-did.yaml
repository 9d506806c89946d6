name: kubectl uncordon reports success and exits 0, but the node stays cordoned
phase: w
expect: {W-1: FAIL, W-1.undo: FAIL}
faults:
  - drained-node-stays-cordoned
