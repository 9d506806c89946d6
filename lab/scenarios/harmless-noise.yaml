# A reader that drains stdout before stderr would wait forever on cp03.
name: unusual but valid behaviour on the hosts
phase: g
faults:
  - keepalived-included: rke-cp02
  - stderr-noise: rke-cp01
  - stderr-flood: {host: rke-cp03, command: 'member list', bytes: 4194304}
  - decoy-address: rke-cp02
  - node-ready: {node: rke-cp03, status: Unknown}
  - daemonset-pod-on-cp: rke-cp01
  - server-disabled: rke-cp03
