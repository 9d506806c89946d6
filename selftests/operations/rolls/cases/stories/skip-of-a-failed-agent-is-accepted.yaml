# The advice for a failed agent is followed as printed, and the next agent may go.
cluster: ha
setup:
  - upgrade before --to=v1.36.4+rke2r1
  - pass server-1 server-2 server-3
  - upgrade next agent-1
  - {run: upgrade node agent-1, exit: 1, with: &dead {faults: [node-dead: agent-1]}}
with: *dead
then: ["upgrade node agent-1 --skip='agent-1: REASON' --accept='skip=agent-1: REASON'", upgrade next agent-2]
