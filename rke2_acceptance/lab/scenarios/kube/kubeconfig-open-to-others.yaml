# Others can read the kubeconfig on ops01: it is not used, so nothing is known.
name: the kubeconfig on ops01 has mode 644
phase: d2
expect: {D2.nodes: UNKNOWN, D2.labels: UNKNOWN, D2.coredns: UNKNOWN, D2.ciliumnodes: UNKNOWN}
faults:
  - ops-kubeconfig-mode: "644"
