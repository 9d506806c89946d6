# A reader that drains stdout before stderr would wait forever on cp03.
# Reported on GitHub as rancher/rke2#4876, rancher/rke2#4878, k3s-io/k3s#8858: a command prints
# warnings on stderr and exits 0.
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
