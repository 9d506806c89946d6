name: "text: Enabled, and the hashes do not match"
phase: g
expect: {"0.8": FAIL, F2.enc-i: FAIL, G.3: FAIL}
replies:
  - host: rke-cp02
    command: 'secrets-encrypt status'
    stdout: "Encryption Status: Enabled\nCurrent Rotation Stage: start\nServer Encryption Hashes: hash does not match between rke-cp01 and rke-cp02\n\nActive  Key Type           Name\n------  --------           ----\n *      AES-CBC            aescbckey\n        XSalsa20-POLY1305  secretboxkey-2026-08-30T03:37:00Z\n\n"
