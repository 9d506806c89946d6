# Give this to: rke2-acceptance upgrade next, after the first node
name: a workload does not come back
expect: {next.workloads: FAIL}
faults:
  - workload-stays-down
