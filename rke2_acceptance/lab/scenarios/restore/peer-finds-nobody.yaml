name: rke-cp02 never finds a server to join
expect: {P4: ATTESTED, F6-3: FAIL}
faults:
  - peer-rejoins: finds-nobody
  - limit: {name: peer_rejoin, value: 1.5}
