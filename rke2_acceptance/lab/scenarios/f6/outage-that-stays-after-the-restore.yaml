name: after the restore the control plane that was stopped does not start again
expect: {F6-2R: FAIL, F6-2R.undo: FAIL}
phase: f6
faults:
  - server-start-fails
  - limit: {name: peer_rejoin, value: 1.5}
