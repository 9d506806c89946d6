# Give this to: rke2-acceptance maintenance node rke-cp01
# The roll is opened with: rke2-acceptance maintenance before reboot
name: the node is not rebooted
expect: {node.rebooted: FAIL}
faults:
  - restart-skipped
