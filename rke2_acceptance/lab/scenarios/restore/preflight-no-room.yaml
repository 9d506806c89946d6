name: cp02 has less free space than three times the database size
expect: {P4: ATTESTED, F6-3: FAIL}
faults:
  - disk-full: {host: rke-cp02, bytes: 9000000}
