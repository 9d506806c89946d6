name: etcd's leader is stopped and there is no leader for longer than the allowed API outage
expect: {C.6: FAIL}
faults:
  - etcd-election-takes-long: {seconds: 1.7}
