# Someone changes cluster-cidr on server-2 after `before`, and does not restart it.
cluster: ha
setup: [upgrade before --to=v1.36.4+rke2r1]
then: [upgrade next server-2]
with:
  faults: [config-line: {node: server-2, key: cluster-cidr, text: "cluster-cidr: 10.99.0.0/16"}]
stops: {next.configuration: FAIL}
says: [but the cluster runs with `10.42.0.0/16`]
