name: the class's Secrets exist, a monitor has a short name, and the example Secret has no key
phase: f
faults:
  - reviewed-file:
      path: kubernetes/ceph-csi/storageclass.yaml
      text: |
        apiVersion: storage.k8s.io/v1
        kind: StorageClass
        metadata: {name: ceph-rbd}
        provisioner: rbd.csi.ceph.com
        allowVolumeExpansion: true
        parameters:
          clusterID: 6c4f1d3e-8a07-4b5c-9d21-0f5e7a9b3c64
          pool: kubernetes
          csi.storage.k8s.io/provisioner-secret-name: csi-rbd-secret
          csi.storage.k8s.io/provisioner-secret-namespace: kube-system
          csi.storage.k8s.io/controller-expand-secret-name: csi-rbd-secret
          csi.storage.k8s.io/controller-expand-secret-namespace: kube-system
          csi.storage.k8s.io/node-stage-secret-name: csi-rbd-secret
          csi.storage.k8s.io/node-stage-secret-namespace: kube-system
          csi.storage.k8s.io/controller-publish-secret-name: csi-rbd-secret
          csi.storage.k8s.io/controller-publish-secret-namespace: kube-system
  - reviewed-file:
      path: kubernetes/ceph-csi/values.yaml
      text: |
        csiConfig:
          - clusterID: 6c4f1d3e-8a07-4b5c-9d21-0f5e7a9b3c64
            monitors: ["mon1:6789"]
  - reviewed-file:
      path: kubernetes/ceph-csi/secret.example.yaml
      text: |
        stringData: {userID: kubernetes-csi, userKey: <the user's key>}
