name: helm on ops01 prints nothing, and cilium waits for the Internet
phase: e
expect: {E.0: UNKNOWN}
replies:
  - {host: wetopi-ops01, command: 'helm version', after: never}
  - host: wetopi-ops01
    command: 'cilium version --client'
    stdout: |
      cilium-cli: v0.19.1 compiled with go1.25.5 on linux/amd64
      cilium image (default): v1.18.5
    rc: 124
