name: the API accepts the request through the VIP but never responds
expect: {F6-1: PASS, P1: UNKNOWN}
phase: f6
faults:
  - api-stuck: {request: /readyz}
