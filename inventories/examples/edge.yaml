# One server and two agents behind a bastion that has neither a kubeconfig nor any tools.
# Every key is described in docs/inventory.md.

name: edge
parts: []

bastion:
  name: edge-gateway
  alias: edge-gateway          # The suite logs in as `ssh edge-gateway` would.

ssh:
  user: ops

nodes:
  - {name: edge-server, role: server, address: 203.0.113.11}
  - {name: edge-agent-1, role: agent, address: 203.0.113.21}
  - {name: edge-agent-2, role: agent, address: 203.0.113.22}
