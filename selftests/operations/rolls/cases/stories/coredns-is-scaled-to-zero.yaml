# Someone scales CoreDNS to zero after the first server. No second server may go without DNS.
cluster: ha
setup: [upgrade before --to=v1.36.4+rke2r1, pass server-1]
then: [upgrade next server-2]
with:
  objects:
    - {kind: Deployment, namespace: kube-system, name: rke2-coredns-rke2-coredns, merge: {spec: {replicas: 0}}}
stops: {next.addons: FAIL}
says: [is scaled to 0]
