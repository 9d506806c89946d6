# A server that has never saved a snapshot prints null instead of an empty list.
cluster: ha
then: [upgrade before --to=v1.36.4+rke2r1]
with:
  faults: [roll-snapshot: missing]
  replies:
    - host: "server-*"
      command: etcd-snapshot ls -o json
      stdout: '{"kind": "List", "apiVersion": "v1", "metadata": {}, "items": null}'
stops: {before.snapshot: FAIL}
says: [etcd-snapshot save]
