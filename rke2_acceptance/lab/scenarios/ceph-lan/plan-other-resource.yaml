name: the gateway's address in the plan differs from the inventory
expect: {F0.apply: UNKNOWN}
phase: f
faults:
  - tofu-plan: other-resource
