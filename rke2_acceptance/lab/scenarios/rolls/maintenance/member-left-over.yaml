# Give this to: rke2-acceptance maintenance next rke-cp01
# The roll is opened with: rke2-acceptance maintenance before replace rke-cp01
name: etcd keeps the member of the old server
expect: {next.removed: FAIL}
faults:
  - member-left-over
