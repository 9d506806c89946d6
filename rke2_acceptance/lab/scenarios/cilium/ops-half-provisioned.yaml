name: ops01 is half provisioned, and copies were left behind
phase: e
expect: {E.0: FAIL}
faults:
  - ops-checkout: behind
  - ops-hosts-json-missing
  - ops-tool-version: {tool: cilium-cli, version: v0.18.3}
  - tool-missing: {host: wetopi-ops01, tool: helm}
  - left-in-tmp: {name: pre-addons-fase6-rke-cp01-1788059400, host: rke-cp01}
files:
  - {path: tmp/rke2-admin-kubeconfig, content: "apiVersion: v1\n"}
