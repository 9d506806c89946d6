name: an old rke2-killall.sh would delete the database on its own mount
expect: {C.6: BLOCKED}
faults:
  - old-killall
  - database-mounted
