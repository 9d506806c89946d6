name: one control plane has no hash annotation, and all hashes match
phase: f
expect: {F2.enc-i: FAIL}
faults:
  - encryption-not-annotated: {node: rke-cp03}
