name: the driver gives up on cleaning up the volume
phase: f
expect: {F2.e: FAIL}
faults:
  - csi-errors-last
