name: the gateway cannot be logged in to
expect:
  F0.apply: ATTESTED
  F1.a: UNKNOWN
  F1.b: ATTESTED
  F1.nat: UNKNOWN
  F1.f: UNKNOWN
  F1.c: UNKNOWN
  F1.d: UNKNOWN
  F1.gw: UNKNOWN
  F1.trace: UNKNOWN
phase: f
faults:
  - ssh-auth-denied: wetopi-natgw01
