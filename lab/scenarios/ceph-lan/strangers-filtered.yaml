name: the gateway's filter constantly drops unrelated packets
expect: {F0.apply: ATTESTED, F1.a: ATTESTED, F1.b: ATTESTED, F1.d: UNKNOWN}
phase: f
faults:
  - strangers-filtered
