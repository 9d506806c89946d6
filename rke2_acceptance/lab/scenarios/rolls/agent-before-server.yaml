# Give this to: rke2-acceptance upgrade watch
name: an agent is upgraded before the servers
expect: {watch.order: FAIL}
faults:
  - agent-goes-first
