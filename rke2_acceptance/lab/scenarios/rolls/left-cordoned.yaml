# Give this to: rke2-acceptance upgrade node NAME
name: the node was not uncordoned
expect: {node.schedulable: FAIL}
faults:
  - left-cordoned
