name: a cluster-wide policy denies the traffic
phase: g
expect: {network: UNKNOWN}
faults:
  - cluster-policy-denies
