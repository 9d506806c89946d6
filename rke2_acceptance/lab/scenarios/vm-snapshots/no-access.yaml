name: the inventory gives no access to one Proxmox node, and nobody attests to the snapshots
phase: c
expect: {"0.6": UNKNOWN}
faults:
  - proxmox-untold: ns3243421
