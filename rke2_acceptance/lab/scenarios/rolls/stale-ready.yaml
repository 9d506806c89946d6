# Give this to: rke2-acceptance upgrade node NAME
name: the node's Ready condition is from before its restart
expect: {node.ready: FAIL}
faults:
  - ready-is-stale
