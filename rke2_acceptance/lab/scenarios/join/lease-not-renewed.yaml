# Reported on GitHub as kubernetes/kubernetes#85895, canonical/microk8s#5386.
name: a node says Ready, but its kubelet has been silent for twenty minutes
phase: d2
expect: {D2.nodes: FAIL}
faults:
  - lease-stale: rke-cp03
