name: nothing was cloned or brought over to ops01
phase: e
expect: {E.0: FAIL}
faults:
  - ops-checkout: absent
  - ops-kubeconfig-missing
