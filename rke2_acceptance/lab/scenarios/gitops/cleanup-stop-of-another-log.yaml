name: another operator saw the credential in plaintext; it was recreated, and nobody has revoked it
phase: g
expect: {G.4: FAIL}
faults:
  - cleanup-stop-set: {gate: G.4}
