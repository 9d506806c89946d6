# Stale policies in them would fail this test; and they are not ours to remove.
name: the namespace of another connectivity test exists; an agent is down
expect: {D2.status: FAIL, D2.connectivity: UNKNOWN, D2.hubble: FAIL}
phase: d2
faults:
  - agent-down: rke-platform03
objects:
  - {kind: Namespace, name: cilium-test-1, merge: {metadata: {uid: 5d0e0a63-0a52-4a8c-a5de-6a2a7a3b6a11}}}
