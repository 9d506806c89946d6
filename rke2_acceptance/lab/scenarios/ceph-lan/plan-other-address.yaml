name: the plan's variables name an address outside of the Ceph network
expect: {F0.plan: FAIL, F0.apply: BLOCKED}
phase: f
faults:
  - tofu-plan: other-address
