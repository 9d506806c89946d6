name: every status says Enabled, and the Secret is stored in etcd as it was written before encryption was enabled
phase: f
expect: {F2.enc-ii: FAIL}
faults:
  - at-rest: {form: plaintext}
