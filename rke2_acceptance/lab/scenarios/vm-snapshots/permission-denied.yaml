name: sudo wants a password on a Proxmox node
phase: c
expect: {"0.6": UNKNOWN}
faults:
  - sudo-denied: ns3243421
