name: Enabled everywhere, and two servers have different configurations (k3s#13598)
phase: g
expect: {"0.8": FAIL, F2.enc-i: FAIL, G.3: FAIL}
faults:
  - encryption: {node: rke-cp02, hash_matches: false}
