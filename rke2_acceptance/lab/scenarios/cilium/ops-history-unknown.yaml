name: ops01's checkout never fetched the reviewed branch, and its history is cut off after the fix
phase: e
expect: {E.0: UNKNOWN}
faults:
  - ops-checkout: never-fetched
  - ops-checkout: shallow
