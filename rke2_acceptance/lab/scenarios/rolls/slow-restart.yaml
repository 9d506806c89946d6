# Give this to: rke2-acceptance upgrade node NAME
name: RKE2 is still starting when the gates begin
expect: {node.settled: PASS}
faults:
  - restart-takes: 2
  - limit: {name: roll_node, value: 15}
