name: "one server has no hash annotation: it is left out, and all hashes match"
phase: g
expect: {"0.8": FAIL, F2.enc-i: FAIL, G.3: FAIL}
faults:
  - encryption-not-annotated: {node: rke-cp02}
