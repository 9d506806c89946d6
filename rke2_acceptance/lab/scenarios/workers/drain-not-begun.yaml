name: systemd on cp01 refuses the drain's unit
phase: w
expect: {W-1: UNKNOWN}
replies:
  - host: rke-cp01
    command: 'systemd-run .* -- .*kubectl .* drain '
    stderr: 'Failed to start transient service unit: Transport endpoint is not connected'
    rc: 1
