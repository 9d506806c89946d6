# The first server fails its upgrade. The versions are mixed, so the Jobs of RKE2's charts fail.
cluster: ha
setup:
  - upgrade before --to=v1.36.4+rke2r1
  - upgrade next server-1
  - {run: upgrade node server-1, exit: 1, with: {faults: [old-apiserver-stays]}}
  - upgrade abandon --reason='server-1 is broken'
  - maintenance before replace server-1
  - maintenance next server-1
  - maintenance node server-1
then: [maintenance after]
