# Reported on GitHub as rancher/rke2-docs#321: the snapshot is recorded as existing; `rm -rf
# …/server/db` also deletes the snapshot directory.
name: the copy on the bastion has the size of the original but different content
expect: {P3: FAIL, P4: ATTESTED}
faults:
  - snapshot-copy-damaged
