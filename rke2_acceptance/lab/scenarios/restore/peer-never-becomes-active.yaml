name: rke-cp02 votes, and its unit never becomes active
expect: {P4: ATTESTED, F6-3: FAIL}
faults:
  - peer-rejoins: never-ready
  - limit: {name: peer_rejoin, value: 1.5}
