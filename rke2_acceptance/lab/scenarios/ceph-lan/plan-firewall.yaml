name: the new NIC has a firewall
expect: {F0.plan: FAIL, F0.apply: BLOCKED}
phase: f
faults:
  - tofu-plan: firewall
