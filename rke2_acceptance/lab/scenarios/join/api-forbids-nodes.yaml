name: the administrator of the kubeconfig may not read nodes
phase: d
expect: {D.1: UNKNOWN, D.2: UNKNOWN, D.3: UNKNOWN, D.5: UNKNOWN, D.6: UNKNOWN}
faults:
  - api-forbids: {request: '/api/v1/nodes'}
