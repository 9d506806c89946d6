# Give this to: rke2-acceptance maintenance node rke-cp01
# The roll is opened with: rke2-acceptance maintenance before restart
name: a drop-in is added after the restart
expect: {node.arguments: FAIL}
faults:
  - config-changed-after-restart
