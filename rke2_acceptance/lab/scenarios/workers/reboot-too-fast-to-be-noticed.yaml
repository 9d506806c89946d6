# Reported on GitHub as kubernetes-sigs/kernel-module-management#1062.
name: the machine reboots so fast that its node never reads NotReady
phase: w
expect: {W-2: PASS}
faults:
  - reboot: {how: unnoticed}
