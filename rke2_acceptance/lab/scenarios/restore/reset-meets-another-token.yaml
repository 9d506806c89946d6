name: the token of the datastore differs
expect: {P4: ATTESTED, F6-3: FAIL}
faults:
  - cluster-reset: other-token
