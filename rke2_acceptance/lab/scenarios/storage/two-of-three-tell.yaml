name: the third control plane cannot be queried for its encryption status
phase: f
expect: {F2.enc-i: UNKNOWN}
replies:
  - host: rke-cp03
    command: 'secrets-encrypt status'
    after: never
