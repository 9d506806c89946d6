name: the tools that three gates need are not installed
expect: {B.3: UNKNOWN, B.4: UNKNOWN, B.8: UNKNOWN}
phase: c
faults:
  - tool-missing: {host: wetopi-ops01, tool: ping}
  - tool-missing: {host: rke-cp02, tool: ip}
  - tool-missing: {host: rke-cp03, tool: head}
