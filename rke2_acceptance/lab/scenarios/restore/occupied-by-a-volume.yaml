name: a persistent volume exists
expect: {P4: ATTESTED, F6-3: BLOCKED}
objects:
  - {kind: PersistentVolume, name: pv-1, merge: {spec: {capacity: {storage: 1Gi}}, status: {phase: Bound}}}
