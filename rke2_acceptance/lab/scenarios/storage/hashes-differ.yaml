name: two servers have different encryption configurations, and both say Enabled
phase: f
expect: {F2.enc-i: FAIL}
faults:
  - encryption: {node: rke-cp01, stage: reencrypt_finished, hash_matches: false}
