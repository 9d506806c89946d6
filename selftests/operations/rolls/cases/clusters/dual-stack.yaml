# One server with IPv4 and IPv6. For --lab-inventory only.
name: dual-stack
parts: []
ssh: {user: ubuntu}
network:
  pods: 2001:db8:42::/56,10.42.0.0/16
  services: 2001:db8:43::/112,10.43.0.0/16
nodes:
  - {name: server-1, role: server, address: 192.0.2.11, other_addresses: ["2001:db8:1::11"]}
