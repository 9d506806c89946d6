name: on a hash mismatch, the JSON just omits hashmatch
phase: g
expect: {"0.8": FAIL, F2.enc-i: FAIL, G.3: FAIL}
replies:
  - host: rke-cp03
    command: 'secrets-encrypt status'
    stdout: '{"stage": "start", "activekey": "AES-CBC aescbckey", "enable": true}'
