# Three servers with IPv4 and IPv6, RKE2's bundled Cilium and keepalived, and no agents.
# The nodes are given by DNS name. Every key is described in docs/inventory.md.

name: dual-stack
parts: [keepalived, cilium]
stop_method: killall

ssh:
  user: admin

network:
  vip: 192.0.2.100/24
  cni: cilium
  pods: 10.42.0.0/16,2001:db8:42::/56
  services: 10.43.0.0/16,2001:db8:43::/112

nodes:
  - name: node1.example.com
    role: server
    address: node1.example.com
    other_addresses: [192.0.2.101, "2001:db8:1::101"]
  - name: node2.example.com
    role: server
    address: node2.example.com
    other_addresses: [192.0.2.102, "2001:db8:1::102"]
  - name: node3.example.com
    role: server
    address: node3.example.com
    other_addresses: [192.0.2.103, "2001:db8:1::103"]
    ssh: {user: rocky, port: 2022}
