# Five servers and two agents in several subnets, with the CIS profile, kube-vip and Calico.
# The nodes are reached through two jump hosts. Every key is described in docs/inventory.md.

name: hardened
parts: [kube-vip]
stop_method: killall

ssh:
  user: first.last
  jump:                        # The outermost jump host comes first.
    - {address: gate.example.com, port: 2200, user: visitor}
    - {address: 203.0.113.5}

rke2:
  profile: cis

network:
  vip: 192.0.2.10
  cni: calico

nodes:
  - {name: cp-1, role: server, address: 192.0.2.11}
  - {name: cp-2, role: server, address: 192.0.2.12}
  - {name: cp-3, role: server, address: 192.0.2.13}
  - {name: cp-4, role: server, address: 192.0.2.14}
  - {name: cp-5, role: server, address: 192.0.2.15}
  - {name: worker-a, role: agent, address: 198.51.100.21}
  - {name: worker-b, role: agent, address: 203.0.113.21}
