name: the token was revoked
phase: g
expect: {G.5: FAIL, G.9: BLOCKED}
faults:
  - gitops-repository: {state: Failed, message: 'Unable to connect to repository: rpc error: code = Unknown desc = authentication required: Repository not found.'}
