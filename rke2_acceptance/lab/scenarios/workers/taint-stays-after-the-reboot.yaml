name: the node is Ready again, but keeps the not-ready taint
phase: w
expect: {W-2: FAIL}
faults:
  - reboot: {how: taint-stays}
  - limit: {name: reboot, value: 2}
  - limit: {name: reboot_residue, value: 1}
