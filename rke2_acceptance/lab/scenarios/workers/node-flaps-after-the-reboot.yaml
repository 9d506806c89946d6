name: after its reboot the node is flapping between Ready and NotReady
phase: w
expect: {W-2: FAIL}
faults:
  - reboot: {how: flaps}
  - limit: {name: reboot, value: 2}
