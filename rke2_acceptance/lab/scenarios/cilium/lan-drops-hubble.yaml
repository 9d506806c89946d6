name: a firewall drops TCP 4244
phase: e
expect: {E.5: FAIL}
faults:
  - hubble-port-dropped: rke-cp02
