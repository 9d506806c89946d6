name: the reset succeeds and cp01 comes up with the default namespaces alone
expect: {P4: ATTESTED, F6-3: FAIL}
faults:
  - limit: {name: api_port_open, value: 2.0}
  - cluster-reset: emptied
