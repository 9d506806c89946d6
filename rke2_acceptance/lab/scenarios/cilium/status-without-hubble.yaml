name: Cilium was installed without Hubble
phase: e
expect: {E.2: FAIL, E.5: FAIL, E.7: FAIL}
faults:
  - hubble-disabled
