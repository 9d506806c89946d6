name: the third control plane never responds
phase: g
expect: {"0.8": UNKNOWN, F2.enc-i: UNKNOWN, G.3: UNKNOWN}
replies:
  - host: rke-cp03
    command: 'secrets-encrypt status'
    after: never
