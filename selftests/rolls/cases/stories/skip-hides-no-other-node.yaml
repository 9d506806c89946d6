# One agent is skipped, and another one is down too.
cluster: ha
with: {faults: [node-dead: agent-1, node-unregistered: agent-2]}
then: ["upgrade before --to=v1.36.4+rke2r1 --skip='agent-2: repair'"]
stops: {before.health: FAIL, before.disk: UNKNOWN}
says: ["agent-1 is NotReady"]
