name: the first `cilium status` hangs until its timeout, and the next one succeeds
phase: e
replies:
  - {host: wetopi-ops01, command: 'cilium status .*-o json', times: 1, rc: 124}
