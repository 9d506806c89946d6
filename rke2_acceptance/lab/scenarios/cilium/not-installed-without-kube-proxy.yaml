name: before the playbook, a control plane has no kube-proxy
phase: e
expect: {E.1: FAIL, E.2: FAIL, E.3: FAIL, E.4: FAIL, E.5: FAIL, E.6: UNKNOWN, E.7: FAIL}
faults:
  - cilium-not-installed
  - kube-proxy-missing: rke-cp02
