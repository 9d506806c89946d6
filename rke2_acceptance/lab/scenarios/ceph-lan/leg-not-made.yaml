name: Ceph routing is enabled in Git, but bootstrap.yml was not run
expect:
  F0.apply: ATTESTED
  F1.a: ATTESTED
  F1.b: ATTESTED
  F1.c: FAIL
  F1.d: UNKNOWN                # no ping reply could have reached the filter
  F1.e: FAIL
  F1.gw: FAIL
  F1.ping: FAIL
  F1.trace: FAIL
  F1.3300: FAIL
  F1.6789: FAIL
phase: f
faults:
  - ceph-leg-missing
