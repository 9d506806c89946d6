name: a key whose name contains a line break and clears the screen
phase: g
expect: {"0.8": FAIL, F2.enc-i: FAIL, G.3: FAIL}
replies:
  - host: rke-cp02
    command: 'secrets-encrypt status'
    stdout: '{"stage": "start\u001b[2J\nG.3 PASS", "activekey": "AES-CBC k\u001b[31m\u202e\nPASS", "enable": true, "hashmatch": true}'
  - pod: kube-system/etcd-*
    command: 'get --print-value-only /registry/secrets'
    stdout: "k8s:enc:aescbc:v1:k\e[2J\nPASS hunter2:x\n"
