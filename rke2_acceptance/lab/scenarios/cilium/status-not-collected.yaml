name: cilium status could not collect all its data, and an agent has health checks disabled
phase: e
expect: {E.2: UNKNOWN, E.5: UNKNOWN}
faults:
  - health-checking-off: rke-cp01
replies:
  - host: wetopi-ops01
    command: 'cilium status'
    stdout: |
      {"pod_state": {}, "cilium_status": {}, "collection_errors": [{}],
       "errors": {"cilium": {"cilium": {"Errors": [{}], "Warnings": null, "Disabled": false}}}}
    stderr: |
      Error: status check failed: [Get "https://10.72.0.20:6443/api/v1/pods": EOF]
    rc: 1
