# Give this to: rke2-acceptance maintenance node rke-cp01
# The roll is opened with: rke2-acceptance maintenance before restart
name: RKE2 is not restarted
expect: {node.restarted: FAIL}
faults:
  - restart-skipped
