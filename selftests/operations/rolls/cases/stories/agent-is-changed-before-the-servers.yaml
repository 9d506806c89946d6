# A playbook with the wrong order upgrades an agent first. Its `node` must not say "go on".
cluster: ha
setup: [upgrade before --to=v1.36.4+rke2r1]
then: [upgrade node agent-1]
with:
  faults: [node-upgraded: {version: v1.36.4+rke2r1, node: agent-1}]
stops: {node.state: FAIL}
says: [all servers go first]
