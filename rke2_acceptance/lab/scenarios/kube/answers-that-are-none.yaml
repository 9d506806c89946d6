# Each list fails in another way; none of that proves anything about the cluster.
name: API lists that are refused, truncated, stalled, very slow or garbage
phase: d2
expect:
  D2.nodes: UNKNOWN
  D2.coredns: UNKNOWN
  D2.autoscaler: UNKNOWN
  D2.metrics: UNKNOWN
  D2.operator: UNKNOWN
  D2.relay: UNKNOWN
  D2.ciliumnodes: UNKNOWN
faults:
  - limit: {name: kubectl, value: 1}
  - api-forbids: leases
  - api-cuts: k8s-app%3Dkube-dns&
  - api-stuck: kube-dns-autoscaler
  - api-drips: {request: rke2-metrics-server, seconds: 0.05}
  - api-answers: {request: app%3Doperator, status: 200, body: '{"kind": "PodList", "items": '}
  - api-answers: {request: hubble-relay, status: 503, body: upstream}
  - api-answers: {request: ciliumnodes, status: 200, body: '[]'}
