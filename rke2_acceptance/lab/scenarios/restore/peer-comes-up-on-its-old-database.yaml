name: rke-cp02 comes up on its old database
expect: {P4: ATTESTED, F6-3: FAIL}
faults:
  - peer-rejoins: old-database
  - limit: {name: peer_rejoin, value: 1.5}
