name: cp02's sshd accepts connections but never responds
expect: {F6-1: UNKNOWN, P1: BLOCKED, F6-1R: UNKNOWN}
phase: f6
faults:
  - ssh-silent: rke-cp02
