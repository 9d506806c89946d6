# Logs fill the disk of the next server long after `before` has measured it.
cluster: ha
setup: [upgrade before --to=v1.36.4+rke2r1, pass server-1]
then: [upgrade next server-2]
with:
  faults: [disk-full: {host: server-2, bytes: 200000000}]
stops: {next.disk: FAIL}
says: [are free for RKE2's files and images]
