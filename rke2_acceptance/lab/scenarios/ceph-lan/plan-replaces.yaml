name: the plan replaces the gateway
expect: {F0.plan: FAIL, F0.apply: BLOCKED}
phase: f
faults:
  - tofu-plan: replaces
