name: another operator saw the Ceph key in plaintext, and nobody has rotated it
phase: f
expect: {F2.enc-ii: FAIL}
faults:
  - cleanup-stop-set: {gate: F2.enc-ii}
