name: the bastion has no disk space for the copy
expect: {P2: FAIL, P3: BLOCKED, P4: ATTESTED}
faults:
  - disk-full: {host: wetopi-ops01, bytes: 4096}
