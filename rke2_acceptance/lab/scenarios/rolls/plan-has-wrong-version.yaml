# Give this to: rke2-acceptance upgrade watch --authorize=NAME
name: the Plans name another version than the target
expect: {watch.plans: FAIL}
faults:
  - plan-has-wrong-version
