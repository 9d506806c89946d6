name: cp01's server repeats an error forever
expect: {P4: ATTESTED, F6-3.journal: UNKNOWN}
faults:
  - server-writes: {node: rke-cp01, times: 0, text: 'time="2026-11-30T13:23:44Z" level=error msg="Failed to process config: no such file or directory"'}
