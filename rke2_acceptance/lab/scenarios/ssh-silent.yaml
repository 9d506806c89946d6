name: cp01's sshd accepts connections but never responds
expect: {B.1: UNKNOWN, B.2: UNKNOWN, B.3: UNKNOWN, B.5: UNKNOWN, B.6: UNKNOWN, B.7: UNKNOWN, B.8: UNKNOWN}
phase: b
faults:
  - ssh-silent: rke-cp01
