name: each control plane has its own mistake in RKE2's configuration
expect: {B.8: FAIL}
phase: c
faults:
  - config-line: {node: rke-cp01, key: server, text: "server: https://10.72.0.21:9345"}
  - config-line: {node: rke-cp02, key: tls-san, text: "tls-san: [10.72.0.21]"}
  - config-drop-in: {node: rke-cp03, text: "cni: canal\n"}
