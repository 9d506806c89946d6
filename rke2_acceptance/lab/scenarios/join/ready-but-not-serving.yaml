# Reported on GitHub as cilium/cilium#37477, cilium/cilium#29405.
name: a node says Ready before its Cilium agent serves
phase: d2
expect: {D2.nodes: FAIL}
faults:
  - taint-stays: {node: rke-platform02, key: node.cilium.io/agent-not-ready}
