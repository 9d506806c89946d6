name: the machine does not come back from its reboot
phase: w
expect: {W-2: FAIL}
faults:
  - reboot: {how: gone}
  - limit: {name: reboot, value: 2}
  - limit: {name: connect, value: 0.5}
