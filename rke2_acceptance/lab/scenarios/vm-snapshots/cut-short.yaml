name: the creation of one VM's snapshot was interrupted, and the list does not show it
phase: "0"
expect: {"0.6": FAIL}
faults:
  - vm-snapshot-incomplete: wetopi-ops01
