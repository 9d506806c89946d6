name: cp02 rejects our SSH key, cp03 presents a different host key
expect: {B.3: UNKNOWN, B.5: UNKNOWN, B.7: UNKNOWN, B.8: UNKNOWN}
phase: c
faults:
  - ssh-auth-denied: rke-cp02
  - host-key-changed: rke-cp03
