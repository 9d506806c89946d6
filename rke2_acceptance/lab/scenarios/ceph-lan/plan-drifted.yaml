name: somebody changed a NIC of the gateway by hand, and the plan leaves it alone
expect: {F0.apply: UNKNOWN}
phase: f
faults:
  - tofu-plan: drifted
