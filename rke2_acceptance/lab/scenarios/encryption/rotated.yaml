name: after a completed rotation the stage stays reencrypt_finished
phase: g
faults:
  - encryption: {node: rke-cp01, stage: reencrypt_finished, key: 'aescbckey-2026-08-30T03:37:00Z'}
  - encryption: {node: rke-cp02, stage: reencrypt_finished, key: 'aescbckey-2026-08-30T03:37:00Z'}
  - encryption: {node: rke-cp03, stage: reencrypt_finished, key: 'aescbckey-2026-08-30T03:37:00Z'}
