# Give this to: rke2-acceptance upgrade before --to=v1.36.4+rke2r2
name: the copy of the snapshot differs from it
expect: {before.snapshot-copy: FAIL}
faults:
  - roll-snapshot: corrupt-copy
