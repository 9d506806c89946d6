# keepalived#2649, kube-vip#665: ping loses nothing and readyz is still ok.
# Reported on GitHub as acassen/keepalived#2387, acassen/keepalived#2370.
name: two nodes hold the VIP
expect: {B.3: FAIL}
phase: c
faults:
  - vip-held-by: [rke-cp01, rke-cp02]
