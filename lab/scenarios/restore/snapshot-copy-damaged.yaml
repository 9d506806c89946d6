name: the copy on the bastion has the size of the original but different content
expect: {P3: FAIL, P4: ATTESTED}
faults:
  - snapshot-copy-damaged
