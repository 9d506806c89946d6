name: every status says Enabled, and etcd has plaintext
phase: d2
expect: {"0.8": FAIL}
faults:
  - at-rest: {form: plaintext}
