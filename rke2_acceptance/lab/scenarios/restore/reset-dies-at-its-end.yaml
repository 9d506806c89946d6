# Reported on GitHub as rancher/k3k#844: the reset fails, but a pipe hides its exit status.
name: the reset exits 1 after the restore
expect: {P4: ATTESTED, F6-3: FAIL}
faults:
  - cluster-reset: dies-late
