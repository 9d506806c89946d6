name: the control plane that was stopped does not start again
expect: {C.6: FAIL, C.6.undo: FAIL}
faults:
  - server-start-fails
  - limit: {name: peer_rejoin, value: 1.5}
