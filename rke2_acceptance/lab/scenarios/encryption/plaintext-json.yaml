name: every status says Enabled, and etcd keeps Secrets as JSON
phase: g
expect: {"0.8": FAIL, F2.enc-ii: FAIL, G.4: FAIL}
faults:
  - at-rest: {form: json}
