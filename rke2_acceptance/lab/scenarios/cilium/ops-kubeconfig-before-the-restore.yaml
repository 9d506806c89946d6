name: the kubeconfig on ops01 was taken before the restore
phase: e
expect: {E.0: FAIL}
faults:
  - ops-kubeconfig-foreign
