# rke2#963: etcd and the API outlive the unit; without kubelet nobody can exec into cp02's etcd.
# Reported on GitHub as rancher/rke2#2403, rancher/rke2#7824: after the server's unit is stopped,
# etcd and the API keep running, and all three members still report `started`.
name: rke2-server is stopped on cp02
expect: {C.1: UNKNOWN}
phase: c
faults:
  - server-stopped: rke-cp02
