# With one of three servers down, restarting another would stop etcd.
cluster: ha
with: {faults: [node-dead: server-1]}
then: ["upgrade before --to=v1.36.4+rke2r1 --skip='server-1: repair'"]
stops: {before.skip: FAIL}
says: ["maintenance before replace server-1"]
