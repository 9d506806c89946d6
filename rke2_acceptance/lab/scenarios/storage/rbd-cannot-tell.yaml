name: rbd has no keyring, and lists nothing
phase: f
expect: {F2.d: UNKNOWN}
faults:
  - rbd-fails
