name: one server says Disabled, the others Enabled, and all hashes match
phase: g
expect: {"0.8": FAIL, F2.enc-i: FAIL, G.3: FAIL}
faults:
  - encryption: {node: rke-cp02, enabled: false}
