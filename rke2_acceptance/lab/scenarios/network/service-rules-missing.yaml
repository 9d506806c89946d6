name: kube-proxy's rules are missing on one node
phase: g
expect: {network: FAIL}
faults:
  - service-rules-missing
