# aws/eks-anywhere#4890: a client that cannot connect proves nothing about Hubble.
name: no port can be forwarded; the connectivity test sees one node only
expect: {D2.connectivity: FAIL, D2.hubble: UNKNOWN, D2.flows: UNKNOWN}
phase: d2
faults:
  - port-forward-refused
  - connectivity-single-node
