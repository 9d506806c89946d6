name: the server reports Successful without the time of the attempt
phase: g
expect: {G.5: UNKNOWN, G.9: BLOCKED}
faults:
  - gitops-repository: {state: Successful, dateless: true}
