# Five servers and an agent, without a shared endpoint. For --lab-inventory only.
name: five
parts: []
ssh: {user: ubuntu}
nodes:
  - {name: server-1, role: server, address: 192.0.2.11}
  - {name: server-2, role: server, address: 192.0.2.12}
  - {name: server-3, role: server, address: 192.0.2.13}
  - {name: server-4, role: server, address: 192.0.2.14}
  - {name: server-5, role: server, address: 192.0.2.15}
  - {name: agent-1, role: agent, address: 192.0.2.21}
