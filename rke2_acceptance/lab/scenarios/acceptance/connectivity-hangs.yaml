name: the connectivity test hangs; `cilium status` prints invalid JSON
expect: {D2.status: UNKNOWN, D2.connectivity: UNKNOWN}
phase: d2
faults:
  - connectivity-hangs
  - limit: {name: connectivity_test, value: 2}
replies:
  - host: wetopi-ops01
    command: 'cilium status'
    stdout: "    /¯¯\\\n /¯¯\\__/¯¯\\    Cilium:             OK\n"
