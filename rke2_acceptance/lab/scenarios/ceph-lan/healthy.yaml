name: the gateway's Ceph interface is planned, allocated and created, and every node reaches the monitor
expect: {F0.apply: ATTESTED, F1.a: ATTESTED, F1.b: ATTESTED}
phase: f
