# Give this to: rke2-acceptance upgrade node NAME
name: the new binary is installed, but RKE2 was not restarted
expect: {node.version: FAIL}
faults:
  - restart-skipped
