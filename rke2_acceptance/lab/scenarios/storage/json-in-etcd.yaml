name: the Secret is stored in etcd as JSON
phase: f
expect: {F2.enc-ii: FAIL}
faults:
  - at-rest: {form: json}
