# Give this to: rke2-acceptance upgrade before --to=v1.36.4+rke2r2
name: the snapshot is three hours old
expect: {before.snapshot: FAIL, before.snapshot-copy: BLOCKED}
faults:
  - roll-snapshot: old
