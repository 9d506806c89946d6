name: the plan also gives the gateway more memory
expect: {F0.plan: FAIL, F0.apply: BLOCKED}
phase: f
faults:
  - tofu-plan: more-memory
