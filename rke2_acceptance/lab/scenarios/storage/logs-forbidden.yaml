name: the driver's logs are forbidden to read
phase: f
expect: {F2.e: UNKNOWN}
faults:
  - api-forbids: {request: 'GET /api/v1/namespaces/kube-system/pods/ceph-csi-rbd-.*/log'}
