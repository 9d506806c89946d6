name: a worker has no network tools, and the gateway has no arping
expect:
  F0.apply: ATTESTED
  F1.a: UNKNOWN
  F1.b: ATTESTED
  F1.d: UNKNOWN
  F1.e: UNKNOWN
  F1.ping: UNKNOWN
  F1.3300: UNKNOWN
  F1.6789: UNKNOWN
phase: f
faults:
  - tool-missing: {host: wetopi-natgw01, tool: arping}
  - tool-missing: {host: wetopi-natgw01, tool: busybox}
replies:
  - {host: rke-platform02, command: '^(ping|traceroute|tracepath|nc) ', stderr: "bash: line 1: command not found\n", rc: 127}
  - {host: rke-platform02, command: /dev/tcp/, stderr: "timeout: failed to run command 'bash': No such file or directory\n", rc: 127}
