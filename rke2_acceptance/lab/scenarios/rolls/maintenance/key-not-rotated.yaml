# Give this to: rke2-acceptance maintenance next rke-cp01
# The roll is opened with: rke2-acceptance maintenance before encryption-key
name: the operator forgets to rotate the key
expect: {next.key-rotated: FAIL}
faults:
  - key-not-rotated
