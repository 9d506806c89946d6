# Give this to: rke2-acceptance upgrade node NAME
name: the bastion reboots while the node is checked
expect: {node.settled: PASS}
faults:
  - bastion-reboots
  - limit: {name: roll_node, value: 15}
