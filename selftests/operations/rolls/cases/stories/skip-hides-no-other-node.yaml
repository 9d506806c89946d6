# One agent is skipped, and another one is NotReady.
cluster: ha
with: {faults: [node-not-ready: agent-1, node-dead: agent-2]}
then: ["upgrade before --to=v1.36.4+rke2r1 --skip='agent-2: repair'"]
stops: {before.health: FAIL}
says: ["agent-1 is NotReady"]
