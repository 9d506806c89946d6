name: the bastion presents a different host key
expect: {B.1: UNKNOWN, B.2: UNKNOWN, B.3: UNKNOWN, B.4: UNKNOWN, B.5: UNKNOWN, B.6: UNKNOWN, B.7: UNKNOWN, B.8: UNKNOWN}
phase: b
faults:
  - host-key-changed: wetopi-ops01
