name: the claim stays Pending
phase: f
expect: {F2.bound: FAIL}
faults:
  - volumes-not-provisioned
