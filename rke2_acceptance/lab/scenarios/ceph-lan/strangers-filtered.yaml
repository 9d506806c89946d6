name: the gateway's filter constantly drops unrelated packets
expect: {F0.apply: ATTESTED, F1.a: ATTESTED, F1.b: ATTESTED}
phase: f
faults:
  - strangers-filtered
