# Give this to: rke2-acceptance upgrade before --to=v1.36.4+rke2r2
name: the cluster is newer than the target
expect: {before.target: FAIL}
faults:
  - rke2-version: v1.36.5+rke2r1
