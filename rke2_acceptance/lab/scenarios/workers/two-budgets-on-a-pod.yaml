# The API answers such an eviction with 500, and kubectl exits at once. Its message does not show
# that a budget's limits are the cause.
name: two PodDisruptionBudgets select the same pods
phase: w
expect: {W-1: FAIL, W-2: BLOCKED}
faults:
  - emptydir-pod: {node: rke-platform01, name: web}
  - pdb-forbids: {label: app=web, namespace: default, name: web-one}
  - pdb-forbids: {label: app=web, namespace: default, name: web-two}
