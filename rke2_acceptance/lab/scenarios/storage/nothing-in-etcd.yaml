name: etcdctl finds nothing under the Secret's key, and exits 0
phase: f
expect: {F2.enc-ii: UNKNOWN}
faults:
  - at-rest: {form: empty}
