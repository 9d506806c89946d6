name: kubectl on cp01 never responds
expect: {C.1: UNKNOWN, C.4: UNKNOWN, C.7: UNKNOWN, C.8: UNKNOWN}
phase: c
faults:
  - command-hangs: {host: rke-cp01, command: 'kubectl .* (get (nodes|pods)|exec)'}
