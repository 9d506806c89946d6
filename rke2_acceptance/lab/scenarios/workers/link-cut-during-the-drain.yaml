name: the connection drops when the drain has started, and again when the node was uncordoned
phase: w
expect: {W-1: PASS}
faults:
  - emptydir-pod: {node: rke-platform01, name: web}
  - link-cut-after: {command: 'kubectl .* (drain|uncordon) ', times: 2}
