name: cp01 has no token file, so nothing can be saved
expect: {P2: FAIL, P3: BLOCKED, P4: ATTESTED}
faults:
  - token-missing
