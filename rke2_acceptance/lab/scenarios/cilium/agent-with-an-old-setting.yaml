name: cilium-config was corrected to VXLAN, but one agent has not restarted and still uses Geneve
phase: e
expect: {E.7: FAIL}
faults:
  - cilium-old-setting: {node: rke-cp02, key: tunnel-protocol, value: geneve}
