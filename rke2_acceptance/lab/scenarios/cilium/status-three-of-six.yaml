name: the DaemonSet wants only three agents for six nodes (cilium-cli#389)
phase: d
expect: {E.2: FAIL}
replies:
  - host: wetopi-ops01
    command: 'cilium status .*-o json'
    stdout: |
      {"pod_state": {"cilium": {"Type": "DaemonSet", "Desired": 3, "Ready": 3, "Available": 3, "Unavailable": 0}},
       "errors": {"hubble-relay": {"hubble-relay": {"Errors": null, "Warnings": null, "Disabled": false}}}}
