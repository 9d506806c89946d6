# The server that would keep the roll and provide the credentials is dead. Four others remain.
cluster: five
always: {faults: [node-dead: server-1]}
setup:
  - "upgrade before --to=v1.37.0+rke2r1 --skip='server-1: repair'"
  - pass server-2 server-3 server-4 server-5
# It could return with an API server that is older than the agent.
then: [upgrade next agent-1]
stops: {next.order: FAIL}
says: ["kubectl delete node server-1"]
