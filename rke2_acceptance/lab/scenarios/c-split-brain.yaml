# All three readyz say ok, and the peers list three started members.
name: cp02 and cp03 run on their old database
expect: {C.1: FAIL}
phase: c
faults:
  - etcd-split-brain: [rke-cp02, rke-cp03]
