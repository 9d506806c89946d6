name: the API answers through the VIP that it is not ready
expect: {F6-1: PASS, P1: FAIL}
phase: f6
faults:
  - api-answers: {request: /readyz, status: 500, body: "[-]etcd failed: reason withheld"}
