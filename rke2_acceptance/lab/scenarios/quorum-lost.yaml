# Without quorum the cluster's identity cannot be read either, so no earlier verdict counts.
name: two of three etcd members are dead
expect: {B.1: FAIL, B.3: FAIL, B.4: FAIL, B.5: UNKNOWN, B.6: UNKNOWN, B.7: UNKNOWN}
phase: c
faults:
  - etcd-quorum-lost
