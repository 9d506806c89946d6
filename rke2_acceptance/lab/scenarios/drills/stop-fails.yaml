name: systemctl stop rke2-server fails
expect: {C.6: UNKNOWN}
faults:
  - server-stop-fails
