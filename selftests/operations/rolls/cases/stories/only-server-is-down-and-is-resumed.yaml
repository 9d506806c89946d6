# The only server's API did not come back, and its gates failed. The playbook is run again to repair it, which asks for `next
# --resume`. The outage was acknowledged.
cluster: solo
setup:
  - "upgrade before --to=v1.36.4+rke2r1 --accept='next.outage: announced'"
  - upgrade next server-1
  - {run: upgrade node server-1, exit: 1, with: &down {faults: [api-refused: server-1]}}
then: [upgrade next server-1 --resume]
with: *down
