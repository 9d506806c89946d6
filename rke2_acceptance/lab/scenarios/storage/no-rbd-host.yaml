name: others manage Ceph, so a person must attest that the image is gone
healthy: true
phase: f
expect: {F2.d: UNKNOWN, F2.e: PASS}
faults: [no-rbd-host]
