name: "a value with no known prefix: wide characters and a password"
phase: g
expect: {"0.8": UNKNOWN, F2.enc-ii: UNKNOWN, G.4: UNKNOWN}
replies:
  - pod: kube-system/etcd-*
    command: 'get --print-value-only /registry/secrets'
    stdout: "hunter2\uff48\uff55hunter2\n"
