name: the plan adds two NICs
expect: {F0.plan: FAIL, F0.apply: BLOCKED}
phase: f
faults:
  - tofu-plan: two-nics
