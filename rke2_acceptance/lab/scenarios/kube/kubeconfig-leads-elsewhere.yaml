# The `sed` of runbook 0 item 9 was forgotten.
name: the kubeconfig on ops01 points to 127.0.0.1
phase: d2
expect: {D2.nodes: UNKNOWN, D2.coredns: UNKNOWN}
faults:
  - ops-kubeconfig-server: https://127.0.0.1:6443
