name: one VM's snapshot was taken after rke2-server had started for the first time
phase: c
expect: {"0.6": FAIL}
faults:
  - vm-snapshot-late: rke-cp03
