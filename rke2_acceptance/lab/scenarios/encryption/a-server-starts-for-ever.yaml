name: a server always returns 500
phase: g
expect: {"0.8": UNKNOWN, F2.enc-i: UNKNOWN, G.3: UNKNOWN}
replies:
  - host: rke-cp02
    command: 'secrets-encrypt status'
    stderr: |
      time="2026-11-30T13:14:07Z" level=fatal msg="Error: see server log for details: https://127.0.0.1:9345/v1-rke2/encrypt/status: 500 Internal Server Error"
    rc: 1
