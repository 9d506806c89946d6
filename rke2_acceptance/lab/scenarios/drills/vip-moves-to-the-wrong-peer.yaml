name: rke-cp02's keepalived runs with a lower priority than its file says
expect: {C.5: FAIL}
faults:
  - vip-moves-to-the-wrong-peer
