name: cp03's etcd panics in its pod
expect: {P4: ATTESTED, F6-3.journal: FAIL}
faults:
  - server-writes: {node: rke-cp03, unit: etcd, text: 'panic: tocommit(640) is out of range [lastIndex(7)]. Was the raft log corrupted, truncated, or lost?'}
