name: the control plane that was stopped does not start again
expect: {F6-1: PASS, P1: PASS, P2: PASS, P3: PASS, P4: ATTESTED, F6-2: FAIL, F6-2.undo: FAIL}
phase: f6
faults:
  - server-start-fails
  - limit: {name: peer_rejoin, value: 1.5}
