name: a healthy cluster whose API takes two seconds for each answer
phase: d2
expect: {D2.dns: PASS}
faults:
  - api-slow: {seconds: 2}
  - limit: {name: kubectl, value: 20}
  - limit: {name: trial_removal, value: 30}
