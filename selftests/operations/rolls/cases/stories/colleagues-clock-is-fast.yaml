# A colleague whose workstation is five minutes fast checked the last node. The snapshot is then taken, and `after` runs on a
# workstation with the right time.
cluster: ha
setup: [upgrade before --to=v1.36.4+rke2r1, pass server-1 server-2 server-3 agent-1, upgrade next agent-2, {run: upgrade node agent-2, ahead: 300}]
then: [upgrade after]
