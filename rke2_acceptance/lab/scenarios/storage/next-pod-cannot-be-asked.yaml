name: the program that reads the marker cannot be started in the next pod
phase: f
expect: {F2.c: UNKNOWN}
replies:
  - pod: rke2-acceptance-volume-*/ceph-rbd-test-again-*
    command: '^cat '
    stderr: |
      OCI runtime exec failed: exec failed: unable to start container process
    rc: 126
