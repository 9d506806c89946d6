name: the gateway's address in the plan differs from the inventory
expect: {F0.plan: UNKNOWN, F0.apply: BLOCKED}
phase: f
faults:
  - tofu-plan: other-resource
