# RKE2 has etcd 3.6 from v1.33.11 on, so a patch upgrade can need a step in between.
cluster: ha
then: [upgrade before --to=v1.33.13+rke2r2]
with:
  faults: [rke2-version: v1.33.5+rke2r1, etcd-version: "3.5.21"]
stops: {before.etcd-version: FAIL}
says: ["upgrade the cluster to v1.33.9+rke2r1, then to v1.33.13+rke2r2"]
