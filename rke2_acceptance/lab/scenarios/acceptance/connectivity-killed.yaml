name: the connectivity test is killed; Hubble prints text instead of JSON
expect: {D2.connectivity: UNKNOWN, D2.hubble: UNKNOWN, D2.flows: UNKNOWN}
phase: d2
faults:
  - connectivity-killed
replies:
  - host: wetopi-ops01
    command: 'hubble status'
    stdout: |
      Healthcheck (via 127.0.0.1:32769): Ok
      Current/Max Flows: 12,285/24,570 (50.00%)
      Flows/s: N/A
      Connected Nodes: 6/6
  - host: wetopi-ops01
    command: 'hubble observe'
    stderr: "unknown flag: --last\n"
    rc: 1
