# An agent dies after it was reserved. One option leaves it out, and the roll is completed.
cluster: ha
setup: [upgrade before --to=v1.36.4+rke2r1, pass server-1 server-2 server-3, upgrade next agent-1]
with: {faults: [node-dead: agent-1]}
then: ["upgrade next agent-2 --skip='agent-1: its disk died'", upgrade node agent-2, upgrade after]
says: ["agent-1 skipped"]
