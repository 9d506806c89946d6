name: a running apt holds an inhibitor lock, so the reboot is refused
phase: w
expect: {W-2: FAIL}
faults:
  - reboot: {how: inhibited}
