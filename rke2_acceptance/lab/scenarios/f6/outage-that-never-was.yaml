name: systemctl stop rke2-server fails
expect: {F6-1: PASS, P1: PASS, P2: PASS, P3: PASS, P4: ATTESTED, F6-2: UNKNOWN}
phase: f6
faults:
  - server-stop-fails
