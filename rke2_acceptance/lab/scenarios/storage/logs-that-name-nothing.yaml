name: the driver's logs do not name the volume
phase: f
expect: {F2.e: PASS}
faults:
  - csi-silent
