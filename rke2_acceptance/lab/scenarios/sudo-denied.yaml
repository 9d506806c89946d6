# Exit status 1 from sudo looks like grep without a match.
name: ubuntu may not use sudo on cp01
expect: {B.1: UNKNOWN, B.3: UNKNOWN, B.5: UNKNOWN, B.6: UNKNOWN, B.7: UNKNOWN, B.8: UNKNOWN}
phase: b
faults:
  - sudo-denied: rke-cp01
