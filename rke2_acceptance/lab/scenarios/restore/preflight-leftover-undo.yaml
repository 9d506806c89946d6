name: a timer of an earlier drill still waits on cp02
expect: {P4: ATTESTED, F6-3: FAIL}
faults:
  - leftover-undo
