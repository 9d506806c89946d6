name: the administrator of the kubeconfig may read nodes only
phase: e
expect: {E.1: UNKNOWN, E.2: UNKNOWN, E.3: UNKNOWN, E.4: UNKNOWN, E.5: UNKNOWN, E.6: UNKNOWN, E.7: UNKNOWN}
faults:
  - api-forbids: {request: '/api/v1/pods'}
  - api-forbids: {request: '/apis/'}
  - api-forbids: {request: '/configmaps/'}
