name: no node holds the VIP for longer than the allowed API outage
expect: {C.5: FAIL}
faults:
  - vip-takes-long: 1.9
