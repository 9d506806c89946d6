name: a Deployment on the node lacks a replica before the drain
phase: w
expect: {W-1: UNKNOWN}
faults:
  - emptydir-pod: {node: rke-platform01, name: web}
  - pods-crash-loop: {label: app=web, namespace: default}
