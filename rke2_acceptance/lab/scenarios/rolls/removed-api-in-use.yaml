# Give this to: rke2-acceptance upgrade before --to=v1.37.0+rke2r1
name: a client uses an API that the target removes
expect: {before.removed-apis: FAIL}
faults:
  - removed-api-in-use: "1.37"
