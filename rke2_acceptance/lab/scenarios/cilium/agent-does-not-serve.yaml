name: an agent is Ready and does not serve yet (cilium#29405, #37477); a node is unreachable over SSH
phase: e
expect: {E.3: FAIL, E.5: UNKNOWN}
faults:
  - agent-not-serving: rke-cp03
  - ssh-refused: rke-cp03
