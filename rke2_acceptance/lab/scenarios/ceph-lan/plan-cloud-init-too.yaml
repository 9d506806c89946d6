name: the plan differs from the applied one; cloud-init also gets the allocated address, which is reported
expect: {F0.apply: UNKNOWN}
phase: f
faults:
  - tofu-plan: cloud-init
