name: the chart has a test, which no sync runs
phase: g
faults:
  - gitops-child-application:
  - gitops-hook: {kind: helm-test, name: web-test-connection}
