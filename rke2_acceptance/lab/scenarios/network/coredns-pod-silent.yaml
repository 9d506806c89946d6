name: one CoreDNS pod does not answer
phase: g
expect: {network: FAIL}
faults:
  - coredns-pod-silent
