name: a server that starts always returns 500
phase: f
expect: {F2.enc-i: UNKNOWN}
replies:
  - host: rke-cp03
    command: 'secrets-encrypt status'
    stderr: |
      time="2026-11-30T13:14:07Z" level=fatal msg="Error: see server log for details: https://127.0.0.1:9345/v1-rke2/encrypt/status: 500 Internal Server Error"
    rc: 1
