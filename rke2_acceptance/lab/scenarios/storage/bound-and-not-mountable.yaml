name: the claim is Bound, and no node can map the image
phase: f
expect: {F2.b: FAIL}
faults:
  - volumes-not-mounted
  - limit: {name: pod_ready, value: 2}
