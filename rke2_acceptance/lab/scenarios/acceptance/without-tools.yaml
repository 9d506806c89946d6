name: the Cilium and Hubble CLIs are not installed on the bastion
expect: {D2.status: UNKNOWN, D2.connectivity: UNKNOWN, D2.hubble: UNKNOWN, D2.flows: UNKNOWN}
phase: d2
faults:
  - tool-missing: {host: wetopi-ops01, tool: cilium}
  - tool-missing: {host: wetopi-ops01, tool: hubble}
