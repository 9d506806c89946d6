# Give this to: rke2-acceptance upgrade watch
name: two servers are restarted at the same time
expect: {watch.order: FAIL}
faults:
  - servers-change-together
