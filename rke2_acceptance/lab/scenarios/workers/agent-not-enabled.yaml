name: the agent's unit is not enabled, and would not start after a reboot
phase: w
expect: {W-2: FAIL}
replies:
  - host: rke-platform02
    command: 'systemctl show .* rke2-agent.service'
    stdout: |
      Id=rke2-agent.service
      LoadState=loaded
      ActiveState=active
      SubState=running
      Result=success
      NRestarts=0
      UnitFileState=disabled
      ExecMainStartTimestamp=Mon 2026-11-30 12:00:00 UTC
