name: cp03 has no encryption hash, and all hashes match
expect: {P4: ATTESTED, F6-3: FAIL}
faults:
  - encryption-not-annotated
