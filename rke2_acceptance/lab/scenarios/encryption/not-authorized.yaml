name: a server does not know its own token
phase: g
expect: {"0.8": UNKNOWN, F2.enc-i: UNKNOWN, G.3: UNKNOWN}
replies:
  - host: rke-cp02
    command: 'secrets-encrypt status'
    stderr: |
      time="2026-11-30T13:16:07Z" level=fatal msg="Error: see server log for details: not authorized"
    rc: 1
