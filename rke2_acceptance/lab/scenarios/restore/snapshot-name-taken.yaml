name: the bastion has another snapshot of the same name and size, taken in the same second
expect: {P2: PASS, P3: PASS, P4: ATTESTED}
faults:
  - snapshot-name-taken
