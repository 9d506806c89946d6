name: cp02 never reports whether Secrets are encrypted, so nothing is reset
expect: {F6-1: PASS, P1: PASS, P2: PASS, P3: PASS, P4: ATTESTED, F6-3: UNKNOWN}
phase: f6
faults:
  - command-hangs: {host: rke-cp02, command: secrets-encrypt status}
