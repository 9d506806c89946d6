name: Cilium allocates from its default pool (cilium#33861)
phase: e
expect: {E.6: FAIL, E.7: FAIL}
faults:
  - cilium-pool: 10.0.0.0/8
objects:
  - {kind: ConfigMap, namespace: kube-system, name: cilium-config, merge: {data: {cluster-pool-ipv4-cidr: 10.0.0.0/8}}}
