name: the workers become Ready at the last moment, and the API is slow
phase: d
faults:
  - nodes-ready-after: 1.5
  - api-slow: 0.3
  - limit: {name: nodes_ready, value: 3}
  - limit: {name: ready_holds, value: 1}
