name: the key is committed in the example Secret, and the class looks for a Secret in `default`
phase: f
expect: {F2.pre: FAIL, F2.class: FAIL}
faults:
  - reviewed-file:
      path: kubernetes/ceph-csi/secret.example.yaml
      text: |
        stringData: {userID: kubernetes-csi, userKey: AQD_lab_only_BAA_not_a_real_key_at_all==}
objects:
  - kind: StorageClass
    name: ceph-rbd
    merge:
      parameters:
        csi.storage.k8s.io/controller-publish-secret-namespace: default
