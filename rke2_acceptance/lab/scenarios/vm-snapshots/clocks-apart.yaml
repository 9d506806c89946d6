name: the slow clock of a Proxmox node makes a late snapshot look early
phase: c
expect: {"0.6": UNKNOWN}
faults:
  - clock-skew: {host: ns3249468, seconds: -90}
  - vm-snapshot-late: {machine: wetopi-ops01, minutes: 1}
