name: the node has no systemd-run, so no undo can be armed
expect: {C.5: UNKNOWN, C.6: BLOCKED}
faults:
  - tool-missing: {host: rke-cp01, tool: systemd-run}
  - tool-missing: {host: rke-cp02, tool: systemd-run}
