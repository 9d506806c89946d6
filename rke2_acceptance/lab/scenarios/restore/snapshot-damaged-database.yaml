name: the snapshot matches its hash, but the database in it is damaged
expect: {P3: FAIL, P4: ATTESTED}
faults:
  - snapshot-save: damaged-database
