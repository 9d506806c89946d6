name: the cluster is applied up to phase e already
expect: {P4: ATTESTED, F6-3: BLOCKED}
phase: e
