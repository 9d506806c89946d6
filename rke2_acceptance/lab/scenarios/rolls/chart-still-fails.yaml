# Give this to: rke2-acceptance upgrade after
name: a chart still fails when all nodes are upgraded
expect: {after.charts: FAIL}
faults:
  - chart-fails
