name: the server that rotated says reencrypt_finished, the others report start and a hash mismatch (rke2#5535)
phase: g
expect: {"0.8": FAIL, F2.enc-i: FAIL, G.3: FAIL}
faults:
  - encryption: {node: rke-cp01, stage: reencrypt_finished, key: 'aescbckey-2026-08-30T03:37:00Z', hash_matches: false}
