# Reported on GitHub as rancher-archives/rke#1480.
name: the save exits 0 but does nothing
expect: {P2: FAIL, P3: BLOCKED, P4: ATTESTED}
faults:
  - snapshot-save: silent
