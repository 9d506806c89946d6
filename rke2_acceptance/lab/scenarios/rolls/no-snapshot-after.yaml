# Give this to: rke2-acceptance upgrade after
name: nobody has taken a snapshot of the new version
expect: {after.snapshot: FAIL}
faults:
  - roll-snapshot: {outcome: missing, step: after}
