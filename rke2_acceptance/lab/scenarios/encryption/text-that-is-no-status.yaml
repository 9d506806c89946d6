name: text that only starts like a status
phase: g
expect: {"0.8": UNKNOWN, F2.enc-i: UNKNOWN, G.3: UNKNOWN}
replies:
  - host: rke-cp02
    command: 'secrets-encrypt status'
    stdout: "Encryption Status: Enabled\n"
