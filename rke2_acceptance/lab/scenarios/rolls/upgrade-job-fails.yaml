# Give this to: rke2-acceptance upgrade watch --authorize=NAME
name: the controller's job fails on the first server
expect: {watch.job: FAIL}
faults:
  - upgrade-job-fails: {node: rke-cp01}
