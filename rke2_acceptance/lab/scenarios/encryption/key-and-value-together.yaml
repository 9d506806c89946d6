name: etcdctl prints key and value on one line; what follows is content
phase: g
expect: {"0.8": UNKNOWN, F2.enc-ii: UNKNOWN, G.4: UNKNOWN}
replies:
  - pod: kube-system/etcd-*
    command: 'get --print-value-only /registry/secrets'
    stdout: "/registry/secrets/x hunter2 hunter2 hunter2\n"
