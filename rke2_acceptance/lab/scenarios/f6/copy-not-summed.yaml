name: the bastion never returns the SHA-256 of its copy
expect: {F6-1: PASS, P1: PASS, P2: PASS, P3: UNKNOWN}
phase: f6
faults:
  - command-hangs: {host: wetopi-ops01, command: sha256sum}
