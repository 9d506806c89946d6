name: others manage Ceph, so a person must attest that the image is gone
healthy: true
phase: f
expect: {F2.d: UNKNOWN}
faults: [no-rbd-host]
