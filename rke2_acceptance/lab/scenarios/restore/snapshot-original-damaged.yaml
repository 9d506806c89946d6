name: the original's digest does not match its checksum trailer
expect: {P2: FAIL, P3: BLOCKED, P4: ATTESTED}
replies:
  - host: rke-cp01
    command: 'sha256sum'
    stdout: |
      9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08  /var/lib/rancher/rke2/server/db/snapshots/x
