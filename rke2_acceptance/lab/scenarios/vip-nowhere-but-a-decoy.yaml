# `grep -F 10.72.0.20` finds 10.72.0.200 too.
name: nobody holds the VIP, a similar address is on cp01
expect: {B.1: FAIL, B.3: FAIL, B.4: FAIL}
phase: c
faults:
  - vip-nowhere
  - decoy-address: rke-cp01
