# A cleanup deletes the roll's snapshot and its copy after the first server.
cluster: ha
setup: [upgrade before --to=v1.36.4+rke2r1, pass server-1]
then: [upgrade next server-2]
with:
  faults: [roll-snapshot: missing]
stops: {next.rollback: FAIL}
says: ["the roll's snapshot no longer exists", "the snapshot's copy no longer exists"]
