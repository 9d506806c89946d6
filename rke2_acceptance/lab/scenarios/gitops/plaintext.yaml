name: the repository credential is stored in etcd in plaintext, and so is the initial admin password
phase: g
expect: {G.4: FAIL}
faults:
  - at-rest: {form: plaintext}
