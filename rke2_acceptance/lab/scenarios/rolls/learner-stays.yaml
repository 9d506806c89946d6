# Give this to: rke2-acceptance upgrade node SERVER
name: the restarted server stays an etcd learner
expect: {node.etcd: FAIL}
faults:
  - learner-stays
