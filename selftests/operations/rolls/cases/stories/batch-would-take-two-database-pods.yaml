# The next agent in the roll's order has another pod of the reserved agent's database.
cluster: agents
always:
  apps:
    db/orders: {owner: Cluster, pods: [agent-2, agent-3, agent-5]}
setup:
  - maintenance before restart agent-1 agent-2 agent-3 agent-4 --parallel=3
  - pass agent-1
  - maintenance next agent-2
then:
  - maintenance next
  - {run: maintenance next --no-wait, exit: 1}
says: ["Cluster db/orders would lose 2 pods with agent-2, agent-4, agent-3 down at once"]
