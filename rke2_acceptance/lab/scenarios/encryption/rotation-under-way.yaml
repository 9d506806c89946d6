name: an incomplete rotation
phase: g
expect: {"0.8": FAIL, F2.enc-i: FAIL, G.3: FAIL}
faults:
  - encryption: {node: rke-cp01, stage: reencrypt_active}
  - encryption: {node: rke-cp02, stage: reencrypt_active}
  - encryption: {node: rke-cp03, stage: reencrypt_active}
