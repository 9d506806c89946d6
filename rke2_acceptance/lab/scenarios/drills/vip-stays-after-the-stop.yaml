name: keepalived is stopped and the address is still on the owner
expect: {C.5: UNKNOWN}
faults:
  - vip-stays-after-stop
  - limit: {name: vip_failover, value: 1.0}
