name: the node registers without the worker's label
phase: w
expect: {W-2: FAIL}
faults:
  - reboot: {how: label-lost}
