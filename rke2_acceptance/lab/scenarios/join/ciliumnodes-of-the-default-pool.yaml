# Reported on GitHub as cilium/cilium#33861, cilium/cilium#29881, cilium/cilium#15500,
# rancher/rke2#891.
name: Cilium allocates from its default pool, whatever the Node says
phase: d2
expect: {D2.ciliumnodes: FAIL}
objects:
  - {kind: CiliumNode, name: rke-platform01, merge: {spec: {ipam: {podCIDRs: [10.0.3.0/24]}}}}
