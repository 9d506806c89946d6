name: etcd's leader is stopped and there is no leader for longer than the allowed API outage
expect: {C.6: FAIL}
faults:
  - etcd-election-takes-long: {seconds: 1.7}
  # The drill would spare the leader if it could stop the other server without the VIP.
  - old-killall: {node: rke-cp03}
  - database-mounted: {node: rke-cp03}
