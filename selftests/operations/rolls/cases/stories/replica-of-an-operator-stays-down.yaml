# A database operator owns its pods directly. The replica on the rebooted agent crashes, and the
# only healthy one is on the agent that is next.
cluster: ha
always:
  apps:
    db/orders: {owner: Cluster, pods: [agent-1, agent-2]}
setup: [maintenance before reboot agent-1 agent-2, pass agent-1]
then: [maintenance next agent-2]
with:
  apps:
    db/orders: {owner: Cluster, pods: [agent-1=CrashLoopBackOff, agent-2]}
stops: {next.workloads: FAIL}
says: [Cluster db/orders has 1 of 2 pods available]
