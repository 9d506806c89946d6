# cilium/cilium#36771, #30177, #36992; cilium/cilium-cli#2577
name: no new flow is seen and none is kept; only the tests that check past events fail
expect: {D2.connectivity: FAIL, D2.hubble: FAIL, D2.flows: FAIL}
phase: d2
faults:
  - flows-frozen
  - flows-empty
  - connectivity-fails: [no-unexpected-packet-drops, check-log-errors]
