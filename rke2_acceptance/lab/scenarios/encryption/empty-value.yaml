name: etcdctl finds nothing, and exits 0
phase: g
expect: {"0.8": UNKNOWN, F2.enc-ii: UNKNOWN, G.4: UNKNOWN}
faults:
  - at-rest: {form: empty}
