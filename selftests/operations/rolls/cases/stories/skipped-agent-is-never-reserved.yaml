# A skipped agent has come back, and a pipeline asks for it.
cluster: edge
setup: ["maintenance before restart agent-1 agent-2 --skip='agent-2: repair'"]
then: [maintenance next agent-2 --resume]
stops: {next.state: FAIL}
says: ["agent-2 is skipped in this roll"]
