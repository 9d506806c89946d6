name: the machine is down for so long that its node turns Unknown
phase: w
expect: {W-2: PASS}
faults:
  - boot-takes: {seconds: 2}
