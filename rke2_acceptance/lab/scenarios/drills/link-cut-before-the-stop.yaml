name: the connection drops before the stop of keepalived is forwarded
expect: {C.5: UNKNOWN}
faults:
  - link-cut: {host: rke-cp01, command: '-- systemctl stop keepalived', where: bastion}
