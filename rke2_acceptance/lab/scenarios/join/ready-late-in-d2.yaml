name: everything works, but slowly
phase: d2
faults:
  - nodes-ready-after: 1.5
  - api-slow: 0.3
  - limit: {name: nodes_ready, value: 3}
  - limit: {name: ready_holds, value: 1}
