name: rke-cp02 rejoins and is never promoted
expect: {P4: ATTESTED, F6-3: FAIL}
faults:
  - peer-rejoins: stays-learner
  - limit: {name: peer_rejoin, value: 1.5}
