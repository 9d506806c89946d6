name: there is no saved plan on ops01
expect: {F0.plan: UNKNOWN, F0.apply: BLOCKED}
phase: f
faults:
  - tofu-plan-missing
