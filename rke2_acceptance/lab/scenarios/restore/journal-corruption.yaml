name: cp02's server finds its database corrupt
expect: {P4: ATTESTED, F6-3.journal: FAIL}
faults:
  - server-writes: {node: rke-cp02, text: 'time="2026-11-30T13:23:44Z" level=error msg="etcdserver: database corruption detected"'}
