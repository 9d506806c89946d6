# server-2 comes back with a certificate that clients of the load balancer reject.
cluster: ha
setup: [upgrade before --to=v1.36.4+rke2r1, pass server-1, upgrade next server-2]
then: [upgrade node server-2]
with:
  faults: [api-certificate-names: {node: server-2, names: [127.0.0.1, 192.0.2.12]}]
stops: {node.endpoint: FAIL}
says: [is not valid for k8s.example.com]
