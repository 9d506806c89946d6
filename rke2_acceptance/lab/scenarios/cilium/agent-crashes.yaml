name: an agent is crash-looping but listed as Running
phase: e
expect: {E.2: FAIL, E.3: FAIL, E.5: FAIL}
faults:
  - agent-down: rke-cp02
