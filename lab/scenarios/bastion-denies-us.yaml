# `Permission denied (publickey)`: a matter of access, not of the cluster.
name: the bastion rejects our SSH key
expect: {B.1: UNKNOWN, B.2: UNKNOWN, B.3: UNKNOWN, B.4: UNKNOWN, B.5: UNKNOWN, B.6: UNKNOWN, B.7: UNKNOWN, B.8: UNKNOWN}
phase: b
faults:
  - ssh-auth-denied: wetopi-ops01
