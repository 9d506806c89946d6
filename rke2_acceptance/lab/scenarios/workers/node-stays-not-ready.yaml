name: the machine is back, its node stays NotReady
phase: w
expect: {W-2: FAIL}
faults:
  - reboot: {how: not-ready}
  - limit: {name: reboot, value: 2}
