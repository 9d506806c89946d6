name: one node is unreachable over SSH, and the API does not list nodes, pods or CiliumNodes
phase: d2
expect:
  D2.nodes: UNKNOWN
  D2.labels: UNKNOWN
  D2.coredns: UNKNOWN
  D2.autoscaler: UNKNOWN
  D2.metrics: UNKNOWN
  D2.operator: UNKNOWN
  D2.relay: UNKNOWN
  D2.agents: UNKNOWN
  D2.kube-proxy: UNKNOWN
  D2.ciliumnodes: UNKNOWN
faults:
  - api-answers: {request: '/api/v1/nodes', status: 503, body: '{"kind":"Status","message":"etcdserver: request timed out"}'}
  - api-answers: {request: '/namespaces/kube-system/pods', status: 200, body: '<html>sign in</html>'}
  - api-forbids: {request: '/ciliumnodes'}
