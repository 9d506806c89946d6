name: Git on ops01 is set to ignore changes to a file, so a clean status proves nothing about it
expect: {E.0: UNKNOWN}
phase: e
faults:
  - ops-checkout: hidden
