# Give this to: rke2-acceptance upgrade before --to=v1.36.4+rke2r2
name: nobody has taken a snapshot
expect: {before.snapshot: FAIL, before.snapshot-copy: BLOCKED}
faults:
  - roll-snapshot: missing
