# Reported on GitHub as kubernetes/kubernetes#69786.
name: reboot exits 0, and nothing happens
phase: w
expect: {W-2: FAIL}
faults:
  - reboot: {how: ignored}
  - limit: {name: reboot, value: 1}
