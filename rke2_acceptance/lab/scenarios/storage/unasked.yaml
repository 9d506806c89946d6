name: reading the Ceph Secret, the driver's pods and the StorageClass is forbidden
phase: f
expect: {F2.pre: UNKNOWN, F2.pods: UNKNOWN, F2.class: UNKNOWN}
faults:
  - api-forbids: {request: 'GET /api/v1/namespaces/kube-system/secrets/csi-rbd-secret'}
  - api-forbids: {request: 'GET /api/v1/namespaces/kube-system/pods\?labelSelector=app%3Dceph-csi-rbd'}
  - api-forbids: {request: 'GET /apis/storage.k8s.io/v1/storageclasses/ceph-rbd'}
