# Three servers and four agents behind a load balancer, with RKE2's defaults and no bastion.
# Every key is described in docs/inventory.md.

name: load-balancer
parts: []                      # The cluster has none of the optional parts.
stop_method: killall           # Only the drills that stop a server need this key.

ssh:
  user: ubuntu

network:
  endpoint: k8s.example.com    # This is the load balancer. The port is 6443 by default.

nodes:
  - {name: server-1, role: server, address: 192.0.2.11}
  - {name: server-2, role: server, address: 192.0.2.12}
  - {name: server-3, role: server, address: 192.0.2.13}
  - {name: agent-1, role: agent, address: 192.0.2.21}
  - {name: agent-2, role: agent, address: 192.0.2.22}
  - {name: agent-3, role: agent, address: 192.0.2.23}
  - {name: agent-4, role: agent, address: 192.0.2.24}
