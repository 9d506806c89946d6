# Give this to: rke2-acceptance upgrade node NAME
name: the node keeps losing its readiness
expect: {node.settled: FAIL}
faults:
  - flaps-after-restart
