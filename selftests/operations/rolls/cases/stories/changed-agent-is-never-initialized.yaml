# The agent comes back as a new Node, which its cloud provider does not initialize. The grace period
# of agents that an autoscaler adds must not hide that.
cluster: ha
setup: [maintenance before reboot agent-1 agent-2, pass agent-1]
then: [maintenance next agent-2]
with:
  objects:
    - kind: Node
      name: agent-1
      merge:
        metadata: {creationTimestamp: now-1m}
        spec: {taints: [{key: node.cloudprovider.kubernetes.io/uninitialized, effect: NoSchedule}]}
stops: {next.health: FAIL}
says: [agent-1 has not been initialized]
