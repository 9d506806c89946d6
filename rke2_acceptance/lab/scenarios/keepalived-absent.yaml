# A unit that systemd does not know is a valid result, not an exception (pytest-testinfra#748).
name: keepalived was never installed on cp01
expect: {B.2: FAIL, B.3: FAIL, B.7: FAIL}
phase: c
faults:
  - keepalived-absent: rke-cp01
