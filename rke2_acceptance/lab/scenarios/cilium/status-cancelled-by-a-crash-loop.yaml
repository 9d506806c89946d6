name: an agent is in CrashLoopBackOff, and `cilium status` cancels its own requests
phase: e
expect: {E.2: FAIL}
replies:
  - host: wetopi-ops01
    command: 'cilium status .*-o json'
    rc: 1
    stdout: |
      {"pod_state": {"cilium": {"Type": "DaemonSet", "Desired": 3, "Ready": 2, "Available": 2, "Unavailable": 1}},
       "errors": {"cilium": {"cilium-x7k2p": {"Warnings": [], "Disabled": false, "Errors":
         ["unable to retrieve cilium status: container cilium-agent is in CrashLoopBackOff, exited with code 1"]}}},
       "collection_errors": [{"Op": "Get", "URL": "https://10.72.0.20:6443/api/v1/pods", "Err": {}}]}
    stderr: |
      status check failed: [Get "https://10.72.0.20:6443/api/v1/pods": context canceled]
