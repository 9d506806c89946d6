name: cilium status prints its logo and helm a table instead of JSON; the agents have no health endpoints
phase: e
expect: {E.2: UNKNOWN, E.5: UNKNOWN, E.7: UNKNOWN}
faults:
  - endpoint-health-off
replies:
  - {host: wetopi-ops01, command: 'cilium status', stdout: "    /¯¯\\\n Cilium:  OK\n"}
  - {host: wetopi-ops01, command: 'helm list', stdout: "NAME\tNAMESPACE\tREVISION\n"}
