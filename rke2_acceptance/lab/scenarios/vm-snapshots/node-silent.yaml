name: a Proxmox node accepts the connection but never responds
phase: c
expect: {"0.6": UNKNOWN}
faults:
  - ssh-silent: ns31826929
