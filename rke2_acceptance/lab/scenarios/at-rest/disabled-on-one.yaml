name: one server says Disabled, the others Enabled, and all hashes match
phase: c
expect: {"0.8": FAIL}
faults:
  - encryption: {node: rke-cp01, enabled: false}
