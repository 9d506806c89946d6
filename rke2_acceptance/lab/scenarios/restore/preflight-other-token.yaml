name: cp01's token differs from the workstation's
expect: {P4: ATTESTED, F6-3: FAIL}
faults:
  - token-differs
