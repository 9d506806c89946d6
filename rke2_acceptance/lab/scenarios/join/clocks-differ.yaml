name: the nodes' clocks differ by minutes, each Lease is fresh by its own
phase: d2
expect: {D2.nodes: PASS}
faults:
  - clock-skew: {host: rke-platform01, seconds: 600}
  - clock-skew: {host: rke-cp02, seconds: -600}
