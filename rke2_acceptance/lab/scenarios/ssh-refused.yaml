name: sshd is stopped on cp02
expect: {B.3: UNKNOWN, B.5: UNKNOWN, B.7: UNKNOWN, B.8: UNKNOWN}
phase: c
faults:
  - ssh-refused: rke-cp02
