# Give this to: rke2-acceptance upgrade before --to=v1.36.4+rke2r2
name: the Plans wait for no label, so editing them would start a node
expect: {before.plan-selector: FAIL}
faults:
  - plan-without-selector
