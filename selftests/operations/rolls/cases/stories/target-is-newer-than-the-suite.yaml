# The suite has no data about the target's minor version, so the operator has to accept that.
cluster: ha
always:
  faults: [rke2-version: v1.37.1+rke2r1, etcd-version: "3.7.1"]
then:
  - {run: upgrade before --to=v1.38.0+rke2r1, exit: 1}
  - "upgrade before --to=v1.38.0+rke2r1 --accept='before.known-release: the notes were read'"
says: [the suite knows RKE2 only up to v1.37.4+rke2r1]
