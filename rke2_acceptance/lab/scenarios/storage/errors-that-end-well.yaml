name: the driver tries again and succeeds; unrelated errors are only counted
phase: f
faults:
  - csi-errors
