name: the file system does not know when the server's directory was created
phase: c
expect: {"0.6": UNKNOWN}
replies:
  - host: rke-cp01
    command: "stat -c '%W %F'"
    stdout: |
      0 directory
