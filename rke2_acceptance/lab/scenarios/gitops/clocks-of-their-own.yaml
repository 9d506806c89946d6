name: the workers' clocks are an hour ahead, and so is every time that Argo CD writes
phase: g
expect: {G.9: DEFERRED}
faults:
  - clock-skew: {host: rke-platform01, seconds: 3600}
  - clock-skew: {host: rke-platform02, seconds: 3600}
  - clock-skew: {host: rke-platform03, seconds: 3600}
