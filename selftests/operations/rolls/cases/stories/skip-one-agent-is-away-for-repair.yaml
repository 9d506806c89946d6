# One agent is switched off for a hardware repair, and the operator leaves it out with one option. When all other nodes are done,
# the manual's loop must end and the roll must be completed.
cluster: edge
always:
  faults: [node-dead: agent-2]
setup:
  - "upgrade before --to=v1.36.4+rke2r1 --accept='next.outage: announced' --skip='agent-2: repair'"
  - pass server-1 agent-1
then: [upgrade next, upgrade after]
says: ["The roll is complete", "agent-2 skipped"]
