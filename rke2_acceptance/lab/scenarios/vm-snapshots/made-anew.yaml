name: the first control plane was rebuilt after the cluster, and its first start left no trace
phase: c
expect: {"0.6": UNKNOWN}
replies:
  - host: rke-cp01
    command: "stat -c '%W %F'"
    stdout: |
      4102444800 directory
