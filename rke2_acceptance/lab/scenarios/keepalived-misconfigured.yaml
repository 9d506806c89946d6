name: each control plane has its own mistake in keepalived
expect: {B.7: FAIL}
phase: c
faults:
  - keepalived-vrid: rke-cp01
  - check-script-mode: {node: rke-cp02, mode: "0757"}
  - keepalived-peers: {node: rke-cp03, peers: [10.72.0.21]}
