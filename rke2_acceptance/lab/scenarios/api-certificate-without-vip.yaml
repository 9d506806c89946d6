name: the API's certificate does not name the VIP
expect: {B.1: FAIL}
phase: b
faults:
  - api-certificate-names: {node: rke-cp01, names: [127.0.0.1, 10.72.0.21]}
