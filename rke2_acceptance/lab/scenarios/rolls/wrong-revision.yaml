# Give this to: rke2-acceptance upgrade node NAME
name: rke2r1 was installed instead of rke2r2
expect: {node.version: FAIL}
faults:
  - wrong-version-installed
