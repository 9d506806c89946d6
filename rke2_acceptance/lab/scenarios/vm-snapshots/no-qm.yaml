name: the host at the Proxmox node's address has no qm
phase: c
expect: {"0.6": UNKNOWN}
faults:
  - tool-missing: {host: ns3214108, tool: qm}
