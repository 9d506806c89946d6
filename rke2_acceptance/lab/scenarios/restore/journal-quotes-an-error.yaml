name: cp02's server quotes another component's error at level=info
expect: {P4: ATTESTED}
faults:
  - server-writes: {node: rke-cp02, times: 3, text: 'time="2026-11-30T13:23:44Z" level=info msg="Polling for API server readiness: level=error panic: corruption"'}
