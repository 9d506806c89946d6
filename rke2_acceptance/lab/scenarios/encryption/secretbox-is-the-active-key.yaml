name: the active key of one server is of another type
phase: g
expect: {"0.8": FAIL, F2.enc-i: FAIL, G.3: FAIL}
replies:
  - host: rke-cp02
    command: 'secrets-encrypt status'
    stdout: '{"stage": "start", "activekey": "XSalsa20-POLY1305 secretboxkey-2026-08-30T03:37:00Z", "enable": true, "hashmatch": true}'
