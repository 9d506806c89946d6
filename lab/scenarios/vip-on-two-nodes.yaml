# keepalived#2649, kube-vip#665: ping loses nothing and readyz is still ok.
name: two nodes hold the VIP
expect: {B.3: FAIL}
phase: c
faults:
  - vip-held-by: [rke-cp01, rke-cp02]
