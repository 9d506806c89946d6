name: the temporary namespaces cannot be removed
phase: d2
expect: {D2.dns: UNKNOWN, D2.dns-utils: UNKNOWN, D2.sched: UNKNOWN, D2.netpol: UNKNOWN}
faults:
  - limit: {name: trial_removal, value: 0.5}
  - api-forbids: {request: 'DELETE /api/v1/namespaces/rke2-acceptance-'}
