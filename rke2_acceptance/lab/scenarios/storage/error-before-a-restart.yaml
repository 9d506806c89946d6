name: the driver's last error is in its log from before a restart
phase: f
expect: {F2.e: FAIL}
faults:
  - csi-errors-last
  - csi-restarts
