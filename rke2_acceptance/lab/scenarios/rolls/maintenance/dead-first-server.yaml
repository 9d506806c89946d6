# Give this to: rke2-acceptance maintenance before replace rke-cp01
name: the server to replace is dead
expect: {before.health: PASS}
faults:
  - node-dead: rke-cp01
