name: the Secret changes while its value is read
phase: g
expect: {"0.8": UNKNOWN, F2.enc-ii: UNKNOWN, G.4: UNKNOWN}
replies:
  - host: rke-cp01
    command: 'get secret rke2-acceptance'
    stdout: "0c5d7f5e-1111-4222-8333-944455566677 7 2026-08-30T03:00:00Z"
    times: 1
  # The replies are for check (i), when the Secret does not exist yet, then before and after the read.
  - {host: rke-cp01, command: 'get secret (csi-rbd|repo-infra)', stdout: '', times: 1}
  - host: rke-cp01
    command: 'get secret (csi-rbd|repo-infra)'
    stdout: "0c5d7f5e-1111-4222-8333-944455566677 7 2026-08-30T03:00:00Z"
    times: 1
