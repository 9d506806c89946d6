name: the owner's keepalived does not take the VIP back
expect: {C.5: FAIL, C.5.undo: FAIL, C.6: BLOCKED}
faults:
  - vip-never-comes-back
