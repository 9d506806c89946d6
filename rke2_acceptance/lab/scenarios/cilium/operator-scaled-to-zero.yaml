name: cilium-operator is scaled to 0, which `cilium status` does not report as an error
phase: e
expect: {E.2: FAIL, E.4: FAIL}
faults:
  - cilium-scaled-to-zero: cilium-operator
