# Give this to: rke2-acceptance upgrade next
name: a Longhorn volume is degraded
expect: {next.volumes: FAIL}
faults:
  - longhorn-degraded
