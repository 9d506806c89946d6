# cilium/cilium-cli#657; if the filter matches nothing, all zero tests are reported as successful.
name: hubble-relay is not ready; no connectivity test ran
expect: {D2.status: FAIL, D2.connectivity: FAIL, D2.hubble: UNKNOWN, D2.flows: UNKNOWN}
phase: d2
faults:
  - hubble-relay-down
  - connectivity-filtered
