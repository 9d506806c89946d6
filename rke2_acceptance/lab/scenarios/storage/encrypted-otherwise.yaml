name: after a completed rotation, and with secretbox in etcd; a server returns 500 at first
phase: f
faults:
  - encryption: {node: rke-cp01, stage: reencrypt_finished, key: 'aescbckey-2026-08-30T03:37:00Z'}
  - encryption: {node: rke-cp02, stage: reencrypt_finished, key: 'aescbckey-2026-08-30T03:37:00Z'}
  - encryption: {node: rke-cp03, stage: reencrypt_finished, key: 'aescbckey-2026-08-30T03:37:00Z'}
  - at-rest: {form: secretbox}
replies:
  - host: rke-cp02
    command: 'secrets-encrypt status'
    stderr: |
      time="2026-11-30T13:14:07Z" level=fatal msg="Error: see server log for details: https://127.0.0.1:9345/v1-rke2/encrypt/status: 500 Internal Server Error"
    rc: 1
    times: 2
