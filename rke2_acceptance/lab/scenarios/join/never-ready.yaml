name: a worker stays NotReady, one keeps a taint
phase: d
expect:
  D.5[rke-platform01]: FAIL
  D.5[rke-platform03]: FAIL
  D.6[rke-platform01]: FAIL
  D.6[rke-platform03]: FAIL
faults:
  - node-not-ready: rke-platform01
  - taint-stays: {node: rke-platform03, key: node.kubernetes.io/unreachable, effect: NoExecute}
