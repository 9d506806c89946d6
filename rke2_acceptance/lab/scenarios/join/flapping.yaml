name: a node is flapping between Ready and NotReady
phase: d2
expect: {D2.nodes: FAIL}
faults:
  - node-flaps: rke-platform02
  - limit: {name: nodes_ready, value: 1}
  - limit: {name: ready_holds, value: 2}
