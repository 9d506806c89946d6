name: invalid UTF-8, a flood, exit status 255 and a process that was killed
expect: {B.3: UNKNOWN, B.5: UNKNOWN, B.6: UNKNOWN, B.7: UNKNOWN}
phase: c
faults:
  - invalid-utf8: {host: rke-cp01, command: 'member list'}
  - exit-status: {host: rke-cp02, command: '^ip ', rc: 255}
  - flood: {host: rke-cp03, command: 'cat /etc/keepalived/keepalived.conf', bytes: 3000000}
  - command-killed: {host: rke-cp01, command: 'get nodes'}
