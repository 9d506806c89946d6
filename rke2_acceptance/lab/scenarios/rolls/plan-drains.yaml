# Give this to: rke2-acceptance upgrade before --to=v1.36.4+rke2r2
name: a Plan drains in a roll without --drain, and a PodDisruptionBudget forbids that
expect: {before.budgets: FAIL}
faults:
  - drain-forbidden
  - plan-drains: {role: servers}
