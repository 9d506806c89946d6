name: Ceph routing is not enabled on the reviewed branch yet, so the later gates do not run
expect:
  F0.apply: ATTESTED
  F1.a: ATTESTED
  F1.b: ATTESTED
  F1.c: BLOCKED
  F1.d: BLOCKED
  F1.e: BLOCKED
  F1.gw: BLOCKED
  F1.ping: BLOCKED
  F1.trace: BLOCKED
  F1.3300: BLOCKED
  F1.6789: BLOCKED
phase: f
faults:
  - ceph-not-flipped
