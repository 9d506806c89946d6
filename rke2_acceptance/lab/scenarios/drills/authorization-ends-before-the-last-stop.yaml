name: the authorization expires during the first change, so the second is not started
expect: {C.6: UNKNOWN}
faults:
  - server-stop-takes: 6.0
  - limit: {name: server_stop, value: 12.0}
