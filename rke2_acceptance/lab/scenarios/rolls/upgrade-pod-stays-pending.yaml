# Give this to: rke2-acceptance upgrade watch --authorize=NAME
name: the pod of the controller's job cannot be scheduled
expect: {watch.job: FAIL}
faults:
  - upgrade-pod-stays-pending: {node: rke-cp01}
