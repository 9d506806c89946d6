name: the agents do not run, or their state is unknown
phase: d
expect:
  D.1[rke-platform01]: FAIL
  D.1[rke-platform02]: UNKNOWN
  D.4[rke-platform02]: UNKNOWN
  D.5[rke-platform02]: UNKNOWN
replies:
  - host: rke-platform01
    command: 'systemctl show .*rke2-agent'
    stdout: |
      Id=rke2-agent.service
      LoadState=loaded
      ActiveState=activating
      SubState=auto-restart
      Result=exit-code
      NRestarts=37
      UnitFileState=enabled
      ExecMainStartTimestamp=Mon 2026-11-30 12:24:11 UTC
faults:
  - ssh-refused: rke-platform02
