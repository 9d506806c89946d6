# Reported on GitHub as rancher/rancher#43539, rancher/rke2#7202, rancher/rke2#5038: a snapshot of 0
# bytes is listed like a good one.
name: the save leaves a file of 0 bytes
expect: {P2: FAIL, P3: BLOCKED, P4: ATTESTED}
faults:
  - snapshot-save: empty
