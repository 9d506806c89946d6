name: the reset exits 0 without its success message
expect: {P4: ATTESTED, F6-3: FAIL}
faults:
  - cluster-reset: no-message
