name: rke-cp02 and rke-cp03 do not receive each other's VRRP advertisements and both take the VIP
expect: {C.5: FAIL}
faults:
  - vip-two-holders-on-failover
