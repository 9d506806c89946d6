name: Hubble's relay has an error (cilium-cli#657)
phase: e
expect: {E.2: FAIL}
replies:
  - host: wetopi-ops01
    command: 'cilium status .*-o json'
    stdout: |
      {"pod_state": {"cilium": {"Type": "DaemonSet", "Desired": 3, "Ready": 3, "Available": 3, "Unavailable": 0}},
       "cilium_status": {},
       "errors": {"hubble-relay": {"hubble-relay": {"Errors": [{}], "Warnings": null, "Disabled": false}}}}
