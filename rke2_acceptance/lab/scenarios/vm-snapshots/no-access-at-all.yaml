name: the inventory gives access to no Proxmox node, and nobody attests to the snapshots
phase: "0"
expect: {"0.6": UNKNOWN}
faults:
  - proxmox-untold: ns3249468
  - proxmox-untold: ns3243421
  - proxmox-untold: ns3226939
  - proxmox-untold: ns3214108
  - proxmox-untold: ns31826929
  - proxmox-untold: ns3226931
  - proxmox-untold: ns31826925
