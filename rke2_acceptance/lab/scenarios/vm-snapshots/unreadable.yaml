name: a list that ends before the VM's current state, and an invalid timestamp
phase: c
expect: {"0.6": UNKNOWN}
replies:
  - host: ns3226931
    command: 'qm listsnapshot 8022'
    stdout: |
      `-> pre-rke2-apply              2026-08-29 22:10:01     no-description
  - host: ns31826925
    command: 'qm config 8023'
    stdout: |
      snaptime: yesterday
