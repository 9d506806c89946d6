name: a VM is on another Proxmox node than the inventory says
phase: c
expect: {"0.6": UNKNOWN}
faults:
  - vm-elsewhere: rke-cp02
