name: the token was revoked, and the server still reports the connection state of an hour ago
phase: g
expect: {G.5: UNKNOWN, G.9: BLOCKED}
faults:
  - gitops-repository: {cached: true}
