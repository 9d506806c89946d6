name: cp02's sshd accepts connections but never responds
expect: {C.1: UNKNOWN, C.3: UNKNOWN}
phase: c
faults:
  - ssh-silent: rke-cp02
