# One server and five agents, for batches. For --lab-inventory only.
name: agents
parts: []
ssh: {user: ubuntu}
nodes:
  - {name: server-1, role: server, address: 192.0.2.11}
  - {name: agent-1, role: agent, address: 192.0.2.21}
  - {name: agent-2, role: agent, address: 192.0.2.22}
  - {name: agent-3, role: agent, address: 192.0.2.23}
  - {name: agent-4, role: agent, address: 192.0.2.24}
  - {name: agent-5, role: agent, address: 192.0.2.25}
