name: after the restore systemctl stop rke2-server fails
expect: {F6-2R: UNKNOWN}
phase: f6
faults:
  - server-stop-fails
