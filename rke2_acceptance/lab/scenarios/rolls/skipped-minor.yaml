# Give this to: rke2-acceptance upgrade before --to=v1.36.4+rke2r2
name: the target is two minor versions ahead
expect: {before.target: FAIL}
faults:
  - rke2-version: v1.34.5+rke2r1
