# Without --verbose the output does not show that pods on different nodes were tested.
name: the connectivity test does not show what it tested; Hubble's status is not from a relay; only three of six agents
expect: {D2.status: FAIL, D2.connectivity: UNKNOWN, D2.hubble: UNKNOWN, D2.flows: FAIL}
phase: d2
replies:
  - host: wetopi-ops01
    command: 'cilium status'
    stdout: |
      {"pod_state": {"cilium": {"Type": "DaemonSet", "Desired": 3, "Ready": 3, "Available": 3, "Unavailable": 0}},
       "errors": {"hubble-relay": {"hubble-relay": {"Errors": null, "Warnings": null, "Disabled": false}}}}
  - host: wetopi-ops01
    command: 'connectivity test'
    stdout: |
      🏃[cilium-test-1] Running 116 tests ...
      [=] [cilium-test-1] Test [no-policies] [1/116]
      ..................................................................
      ✅ [cilium-test-1] All 75 tests (600 actions) successful, 40 tests skipped, 1 scenarios skipped.
  - host: wetopi-ops01
    command: 'hubble status'
    stdout: '{"num_flows":"4095","max_flows":"4095","seen_flows":"9000","version":"cilium v1.20.1"}'
  - host: wetopi-ops01
    command: 'hubble observe'
    stdout: |
      {"lost_events":{"source":"HUBBLE_RING_BUFFER","num_events_lost":"90"},"node_name":"rke-cp01"}
      {"flow":{"source":{"labels":["reserved:world"]},"Type":"SOCK"},"node_name":"rke-cp01"}
