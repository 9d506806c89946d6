# Something answers TLS with 401: readiness is not known (rke2#7374).
name: the admin certificate has expired
expect: {B.1: UNKNOWN, B.5: UNKNOWN, B.6: UNKNOWN}
phase: b
faults:
  - admin-certificate-expired
