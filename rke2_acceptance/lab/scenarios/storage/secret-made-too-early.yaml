name: the Ceph Secret was created before the encryption was checked
phase: f
expect: {F2.enc-i: UNKNOWN}
objects:
  - kind: Secret
    namespace: kube-system
    name: csi-rbd-secret
    merge:
      metadata: {creationTimestamp: "2026-08-29T10:00:00Z", uid: 0c5d7f5e-1111-4222-8333-944455566677}
      data: {userID: a3ViZXJuZXRlcy1jc2k=, userKey: bm90LWEta2V5}
