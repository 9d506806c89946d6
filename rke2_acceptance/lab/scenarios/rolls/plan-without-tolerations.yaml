# Give this to: rke2-acceptance upgrade before --to=v1.36.4+rke2r2
name: the servers are tainted, and their Plan has no tolerations
expect: {before.plans: FAIL}
faults:
  - plan-without-tolerations
