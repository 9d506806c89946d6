name: one agent reports a failure and another a warning; an upgrade was interrupted
phase: e
expect: {E.2: FAIL, E.7: FAIL}
faults:
  - agent-ails: {node: rke-cp02, state: Failure, part: hubble, text: peer service unreachable}
  - agent-ails: {node: rke-cp03, state: Warning, part: kubernetes, text: slow}
  - cilium-release: {status: pending-upgrade, chart: cilium-1.20.2}
