# An agent did not survive its upgrade. Skipping it must not let the same change go on unnoticed.
cluster: ha
setup:
  - upgrade before --to=v1.36.4+rke2r1
  - pass server-1 server-2 server-3
  - upgrade next agent-1
  - {run: upgrade node agent-1, exit: 1, with: &dead {faults: [node-dead: agent-1]}}
with: *dead
then: ["upgrade next --skip='agent-1: it is dead'"]
stops: {next.skip: FAIL}
says: ["--accept='skip=agent-1: REASON'"]
