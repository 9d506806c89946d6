name: a server without any encryption configuration
phase: g
expect: {"0.8": FAIL, F2.enc-i: FAIL, G.3: FAIL}
replies:
  - host: rke-cp02
    command: 'secrets-encrypt status'
    stdout: '{"stage":"","activekey":""}'
  - host: rke-cp03
    command: 'secrets-encrypt status'
    stdout: 'Encryption Status: Disabled, no configuration file found'
