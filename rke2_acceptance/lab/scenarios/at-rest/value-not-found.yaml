name: etcdctl finds nothing under the Secret's key, and exits 0
phase: c
expect: {"0.8": UNKNOWN}
faults:
  - at-rest: {form: empty}
