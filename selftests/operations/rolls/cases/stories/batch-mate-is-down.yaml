# One agent of a batch is drained and down. Another one may still join the batch, and may pass.
cluster: agents
always:
  apps:
    shop/web: {want: 3, pods: [agent-2, agent-3, agent-5]}
setup:
  - maintenance before reboot agent-1 agent-2 agent-3 --parallel=2
  - pass agent-1
  - maintenance next agent-2
then: [maintenance next agent-3 --no-wait, maintenance node agent-3]
with:
  apps:
    shop/web: {want: 3, pods: ["=Unschedulable", agent-3, agent-5]}
  faults:
    - node-cordoned: {node: agent-2}
    - node-dead: {node: agent-2}
says: [agent-3 has passed]
