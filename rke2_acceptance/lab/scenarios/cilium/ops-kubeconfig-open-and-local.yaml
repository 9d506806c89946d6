name: the kubeconfig on ops01 is readable by others and points to ops01 itself
phase: e
expect: {E.0: FAIL}
faults:
  - ops-kubeconfig-mode: '644'
  - ops-kubeconfig-server: 'https://127.0.0.1:6443'
