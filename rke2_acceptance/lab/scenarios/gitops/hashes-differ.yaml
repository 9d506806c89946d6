name: two servers have different encryption configurations, and both say Enabled
phase: g
expect: {G.3: FAIL, G.9: BLOCKED}
faults:
  - encryption: {node: rke-cp01, stage: reencrypt_finished, hash_matches: false}
