name: two servers return errors while they start, another is not up yet (k3s#12339)
phase: g
replies:
  - host: rke-cp02
    command: 'secrets-encrypt status'
    stderr: |
      time="2026-11-30T13:14:07Z" level=fatal msg="Error: see server log for details: https://127.0.0.1:9345/v1-rke2/encrypt/status: 500 Internal Server Error"
    rc: 1
    times: 2
  - host: rke-cp01
    command: 'secrets-encrypt status'
    stderr: |
      time="2027-01-08T16:29:21Z" level=fatal msg="Error: failed to get CA certs: starting"
    rc: 1
    times: 2
  - host: rke-cp03
    command: 'secrets-encrypt status'
    stderr: |
      time="2026-11-30T13:14:07Z" level=fatal msg="Error: failed to get CA certs: Get \"https://127.0.0.1:9345/cacerts\": dial tcp 127.0.0.1:9345: connect: connection refused"
    rc: 1
    times: 1
