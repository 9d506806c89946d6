name: etcd is dead on cp01, so its API is not ready and nobody holds the VIP
expect: {B.1: FAIL, B.3: FAIL, B.4: FAIL, B.5: UNKNOWN, B.6: UNKNOWN, B.7: UNKNOWN}
phase: b
faults:
  - etcd-member-down: rke-cp01
