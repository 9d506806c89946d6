# rke2#2858: each list alone looks right, the cluster ids differ.
# Reported on GitHub as rancher/rke2#2857.
name: cp02 and cp03 formed a second cluster
expect: {C.1: FAIL}
phase: c
faults:
  - etcd-two-clusters: [rke-cp02, rke-cp03]
