name: one VM has only a snapshot with a similar name
phase: c
expect: {"0.6": FAIL}
faults:
  - vm-snapshot-missing: rke-platform02
