name: the cluster is applied up to phase d already
expect: {P2: BLOCKED, P3: BLOCKED, P4: BLOCKED, F6-3: BLOCKED}
phase: d
