name: the gateway's reverse-path filter drops the monitor's replies
expect:
  F0.apply: ATTESTED
  F1.a: ATTESTED
  F1.b: ATTESTED
  F1.d: FAIL
  F1.e: FAIL
  F1.ping: FAIL
  F1.trace: FAIL
  F1.3300: FAIL
  F1.6789: FAIL
phase: f
faults:
  - ceph-packets-filtered
