name: rke2-killall.sh exits 0 and leaves etcd and the API
expect: {C.6: UNKNOWN}
faults:
  - killall-leaves-etcd
  - limit: {name: server_stop, value: 1.0}
