name: a volume is mounted on the control plane that would lose its server
expect: {C.6: FAIL}
faults:
  - volume-mounted
