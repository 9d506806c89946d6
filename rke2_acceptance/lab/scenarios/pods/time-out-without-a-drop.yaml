name: the probe times out, but no agent dropped anything
phase: d2
expect: {D2.netpol: UNKNOWN}
replies:
  - pod: rke2-acceptance-netpol-*/probe-*
    command: '^wget '
    stdout: |
      <html>
    times: 1
  - pod: rke2-acceptance-netpol-*/probe-*
    command: '^wget '
    stderr: |
      wget: download timed out
    rc: 1
