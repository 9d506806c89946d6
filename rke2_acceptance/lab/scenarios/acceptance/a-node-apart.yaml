# `hubble status` still exits 0, and the flows of the other nodes are visible.
name: hubble-relay cannot connect to one node's agent; two connectivity tests fail
expect: {D2.connectivity: FAIL, D2.hubble: FAIL}
phase: d2
faults:
  - hubble-unavailable-node: [rke-platform02]
  - connectivity-fails: [no-policies, client-egress-l7]
