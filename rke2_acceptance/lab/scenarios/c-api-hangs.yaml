name: the API behind the VIP accepts connections but never responds
expect: {C.1: UNKNOWN, C.2: UNKNOWN, C.3: FAIL}
phase: c
faults:
  - vip-held-by: [rke-cp02]
  - api-hangs: rke-cp02
