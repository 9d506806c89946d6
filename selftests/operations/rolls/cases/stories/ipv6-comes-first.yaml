# With the IPv6 ranges first, etcd listens on ::1 and not on 127.0.0.1. The upgrade must still pass.
cluster: dual-stack
always:
  faults:
    - file-on-host:
        host: server-1
        path: /etc/rancher/rke2/config.yaml.d/50-ranges.yaml
        text: |
          cluster-cidr: 2001:db8:42::/56,10.42.0.0/16
          service-cidr: 2001:db8:43::/112,10.43.0.0/16
  objects:
    - kind: Node
      name: server-1
      merge:
        metadata:
          annotations:
            rke2.io/node-args: '["server","--cluster-cidr","2001:db8:42::/56,10.42.0.0/16","--service-cidr","2001:db8:43::/112,10.43.0.0/16"]'
setup:
  - "upgrade before --to=v1.36.4+rke2r1 --accept='next.outage: announced'"
  - pass server-1
then: [upgrade after]
