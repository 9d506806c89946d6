name: one command of each gate never finishes
expect: {B.2: UNKNOWN, B.6: UNKNOWN, B.7: UNKNOWN, B.8: UNKNOWN}
phase: c
faults:
  - command-hangs: {host: rke-cp01, command: 'systemctl show .* keepalived'}
  - command-hangs: {host: rke-cp01, command: 'get nodes'}
  - command-hangs: {host: rke-cp02, command: 'cat /etc/keepalived/keepalived.conf'}
  - command-hangs: {host: rke-cp03, command: 'config.yaml.d'}
