name: planning failed
expect: {F0.plan: UNKNOWN, F0.apply: BLOCKED}
phase: f
faults:
  - tofu-plan: errored
