name: an older server prints text although JSON was requested
phase: g
replies:
  - host: rke-cp02
    command: 'secrets-encrypt status'
    stdout: "Encryption Status: Enabled\nCurrent Rotation Stage: start\nServer Encryption Hashes: All hashes match\n\nActive  Key Type           Name\n------  --------           ----\n *      AES-CBC            aescbckey\n        XSalsa20-POLY1305  secretboxkey-2026-08-30T03:37:00Z\n\n"
