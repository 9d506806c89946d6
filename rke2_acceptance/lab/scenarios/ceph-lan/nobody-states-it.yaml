name: there is no attestation of the applied plan, the allocated address or the return route
expect:
  F0.apply: UNKNOWN
  F1.a: UNKNOWN
  F1.b: UNKNOWN
  F1.c: BLOCKED
  F1.d: BLOCKED
  F1.e: BLOCKED
  F1.gw: BLOCKED
  F1.ping: BLOCKED
  F1.trace: BLOCKED
  F1.3300: BLOCKED
  F1.6789: BLOCKED
phase: f
