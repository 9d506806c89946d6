# Reported on GitHub as rancher/rke2#4864, rancher/rke2#1565, rancher/rke2#3752, rancher/rke2#4775:
# after restarts the mirror pod of a static kube-proxy is missing, and the five listed pods are all
# Running.
# Reported on GitHub as rancher/rke2#5848, rancher/rke2-charts#449: a chart lost its label: the
# selector matches nothing, and kubectl exits 0.
name: each component of kube-system has a different problem
phase: d2
expect:
  D2.coredns: FAIL
  D2.autoscaler: FAIL
  D2.metrics: FAIL
  D2.operator: FAIL
  D2.relay: FAIL
  D2.agents: FAIL
  D2.kube-proxy: FAIL
faults:
  - pods-crash-loop: {label: k8s-app=kube-dns, node: rke-cp01}
  - component-label-lost: {label: app=rke2-metrics-server}
  - pods-missing: {label: io.cilium/app=operator, node: rke-cp02}
  - pod-terminating: {label: k8s-app=hubble-relay}
  - pods-missing: {label: k8s-app=cilium, node: rke-platform02}
  - pods-missing: {label: component=kube-proxy, node: rke-platform03}
objects:
  - {kind: Pod, namespace: kube-system, labels: {k8s-app: kube-dns-autoscaler}, merge: {status: {phase: Failed, reason: Evicted}}}
