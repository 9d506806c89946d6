name: creating a claim is forbidden
phase: f
expect: {F2.bound: UNKNOWN}
faults:
  - api-forbids: {request: 'POST /api/v1/namespaces/rke2-acceptance-volume-.*/persistentvolumeclaims'}
