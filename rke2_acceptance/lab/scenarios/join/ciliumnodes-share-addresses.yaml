name: two nodes have one podCIDR, another has none
phase: d2
expect: {D2.ciliumnodes: FAIL}
objects:
  - {kind: CiliumNode, name: rke-platform01, merge: {spec: {ipam: {podCIDRs: [10.65.0.0/24, "fd00:1::/64"]}}}}
  - {kind: CiliumNode, name: rke-platform02, merge: {spec: {ipam: {podCIDRs: [10.65.0.128/25]}}}}
  - kind: CiliumNode
    name: rke-platform03
    merge:
      spec: {ipam: {podCIDRs: []}}
      status: {ipam: {operator-status: {error: allocator full}}}
