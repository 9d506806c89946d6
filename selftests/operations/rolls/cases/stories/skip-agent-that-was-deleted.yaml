# An agent is switched off and deleted from the API, but is still in the inventory.
cluster: edge
always: {faults: [node-dead: agent-2, node-unregistered: agent-2]}
setup: ["maintenance before restart agent-1 --skip='agent-2: scrapped'", pass agent-1]
then: [maintenance after]
