name: the gateway's VM has no snapshot yet, and phase B can still wait
phase: "0"
expect: {"0.6": FAIL}
faults:
  - vm-snapshot-missing: wetopi-natgw01
