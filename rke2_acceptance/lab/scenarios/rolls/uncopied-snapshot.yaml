# Give this to: rke2-acceptance upgrade before --to=v1.36.4+rke2r2
name: the snapshot exists only on its server
expect: {before.snapshot-copy: FAIL}
faults:
  - roll-snapshot: uncopied
