# Give this to: rke2-acceptance maintenance before encryption-key
name: the servers encrypt Secrets only by default
expect: {before.encryption-setting: FAIL}
faults:
  - encryption-not-declared
