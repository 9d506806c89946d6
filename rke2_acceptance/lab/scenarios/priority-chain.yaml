# ansible-role-rke2#60: 150 becomes 145, still above 100, and the VIP stays where the API is dead.
# Reported on GitHub as aledbf/kube-keepalived-vip#72.
name: a weighted check leaves the VIP on a dead API
expect: {B.1: FAIL, B.3: FAIL, B.5: UNKNOWN, B.6: UNKNOWN, B.7: FAIL}
phase: c
faults:
  - priority-chain: rke-cp01
