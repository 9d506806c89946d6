name: the API behind the VIP accepts connections but never responds
expect: {B.1: UNKNOWN, B.3: UNKNOWN, B.5: UNKNOWN, B.6: UNKNOWN, B.7: UNKNOWN}
phase: b
faults:
  - vip-held-by: [rke-cp01]
  - api-hangs: rke-cp01
