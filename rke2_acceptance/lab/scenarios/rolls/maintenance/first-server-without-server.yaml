# Give this to: rke2-acceptance maintenance next rke-cp01
# The roll is opened with: rke2-acceptance maintenance before replace rke-cp01
name: the rebuilt first server would found a new cluster
expect: {next.join-settings: FAIL}
faults:
  - rebuilt-without-server
