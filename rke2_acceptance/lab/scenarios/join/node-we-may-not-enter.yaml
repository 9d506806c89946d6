name: all nodes are Ready, but one is unreachable over SSH
phase: d2
expect: {D2.nodes: UNKNOWN}
faults:
  - ssh-refused: rke-platform03
