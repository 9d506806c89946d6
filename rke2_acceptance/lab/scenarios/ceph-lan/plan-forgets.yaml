name: the plan forgets another VM
expect: {F0.plan: FAIL, F0.apply: BLOCKED}
phase: f
faults:
  - tofu-plan: forgets
