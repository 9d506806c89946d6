name: the server does not know whether it reaches the repository
phase: g
expect: {G.5: UNKNOWN, G.9: BLOCKED}
faults:
  - gitops-repository: {state: Unknown}
