name: another worker says Ready, and its Lease was renewed twenty minutes ago
phase: w
expect: {W-1: FAIL}
faults:
  - lease-stale: {node: rke-platform03}
