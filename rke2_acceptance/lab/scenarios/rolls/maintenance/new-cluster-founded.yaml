# Give this to: rke2-acceptance maintenance node rke-cp01
# The roll is opened with: rke2-acceptance maintenance before replace rke-cp01
name: the rebuilt first server has founded a new cluster
expect: {node.same-cluster: FAIL}
faults:
  - founds-new-cluster
