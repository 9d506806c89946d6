# Three servers that run only etcd, two servers without etcd, and two agents.
# One node serves as the bastion. Every key is described in docs/inventory.md.

name: split-roles
parts: []
stop_method: killall

ssh:
  user: ec2-user
  via: api-1                   # The other nodes are reached through this one.

rke2:
  prefix: /opt/rke2
  data_dir: /data/rke2

network:
  endpoint: 198.51.100.100     # This is the load balancer.

nodes:
  - {name: etcd-1, role: server, address: 198.51.100.11, api_server: false}
  - {name: etcd-2, role: server, address: 198.51.100.12, api_server: false}
  - {name: etcd-3, role: server, address: 198.51.100.13, api_server: false}
  - name: api-1
    role: server
    address: 198.51.100.21
    etcd: false
    ssh: {address: 203.0.113.21}   # SSH connects to the node's public address.
  - {name: api-2, role: server, address: 198.51.100.22, etcd: false}
  - {name: agent-1, role: agent, address: 198.51.100.31}
  - {name: agent-2, role: agent, address: 198.51.100.32}
