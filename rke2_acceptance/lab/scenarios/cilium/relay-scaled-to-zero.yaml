name: hubble-relay is scaled to 0, which `cilium status` does not report as an error
phase: e
expect: {E.2: FAIL}
faults:
  - cilium-scaled-to-zero: hubble-relay
