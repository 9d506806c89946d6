# Give this to: rke2-acceptance upgrade before --to=v1.36.4+rke2r2 --drain
name: a PodDisruptionBudget forbids the drain
expect: {before.budgets: FAIL}
faults:
  - drain-forbidden
