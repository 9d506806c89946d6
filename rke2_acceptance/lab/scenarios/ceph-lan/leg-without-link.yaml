name: the gateway's Ceph interface is up but has no link, so an address conflict cannot be detected
expect:
  F0.apply: ATTESTED
  F1.a: UNKNOWN
  F1.b: ATTESTED
  F1.d: UNKNOWN
  F1.e: FAIL
  F1.gw: FAIL
  F1.ping: FAIL
  F1.trace: FAIL
  F1.3300: FAIL
  F1.6789: FAIL
phase: f
faults:
  - ceph-leg-unplugged
