name: a node that is not in the inventory carries the workers' label
phase: d2
expect: {D2.nodes: FAIL, D2.labels: FAIL, D2.agents: FAIL}
faults:
  - node-stranger: ubuntu
objects:
  - {kind: Node, name: ubuntu, merge: {metadata: {labels: {wetopi.io/role: platform}}}}
