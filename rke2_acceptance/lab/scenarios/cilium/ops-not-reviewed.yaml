name: ops01's checkout has a commit that nobody reviewed, and changes
phase: e
expect: {E.0: FAIL}
faults:
  - ops-checkout: not-reviewed
  - ops-checkout: changed
