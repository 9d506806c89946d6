"network:\n":
  - by: "netwrok:\n"
    says: '39: netwrok: unknown key; the closest known key is `network`'

'    vip_priority: 150':
  - by: '    vip_prioritee: 150'
    says: '20: nodes[0].vip_prioritee: unknown key; the closest known key is `vip_priority`'

'  connect: 3':
  - by: '  conect: 3'
    says: '75: limits.conect: unknown key; the closest known key is `connect`'

'  port: 2222':
  - by: "  port: 2222\n  port: 22"
    says: '10: bastion.port: given twice, first in line 9; expected once'
  - by: '  <<: {port: 22}'
    says: '9: bastion.<<: unknown key; the closest known key is `vm_id`'
  - by: '  [a]: 22'
    says: '9: bastion: found a key that is not plain text, expected `key: value` lines'

'stop_method: killall':
  - by: "stop_method: killall\nname: other"
    says: '4: name: given twice, first in line 1; expected once'

"gateway:\n":
  - by: "? {a: b}\n: c\ngateway:\n"
    says: '34: found a key that is not plain text, expected `key: value` lines'
  - by: "gateway: []\nx:\n"
    says:
      - "34: gateway: found a list, expected a table (`key: value` lines)"
      - "35: x: unknown key; the closest known key is `proxmox`"

"name: example\n":
  - by: ''
    says: '1: name: required key is missing'

"  user: ubuntu\n":
  - by: ''
    says: "6: bastion.user: required key is missing; the built-in runbook needs it, so add `parts:
      []` for any other cluster"

"    role: worker\n":
  - by: ''
    says: '31: nodes[3].role: required key is missing'

"stop_method: killall\n":
  - by: ''
    says: "1: stop_method: required key is missing; expected `killall` (systemctl stop, then
      rke2-killall.sh: a real outage) or `unit` (systemctl stop alone, which leaves etcd
      and the API running and proves no outage); there is no default because it decides
      what a drill does to a server; the built-in runbook needs it, so add `parts: []`
      for any other cluster"

"versions:\n  rke2: v1.36.3+rke2r1\n":
  - by: "versions:\n"
    says: '4: versions: found nothing, expected a table (`key: value` lines)'
  - by: "versions: v1\n"
    says: "4: versions: found 'v1', expected a table (`key: value` lines)"

'name: example':
  - by: 'name: {a: b}'
    says: '1: name: found a table, expected a plain name (lower-case letters, digits, `.` and `-`,
      at most 63)'

"nodes:\n":
  - by: "nodes: {}\nimages2:\n"
    says:
      - "16: nodes: found a table, expected a list with at least one element"
      - "17: images2: unknown key; the closest known key is `images`"

'  monitors: [192.168.96.10]':
  - by: '  monitors: []'
    says: '69: ceph.monitors: found an empty list, expected a list with at least one element'

'  ports: [3300, 6789]':
  - by: '  ports: 3300'
    says: '70: ceph.ports: found the number 3300, expected a list with at least one element'

'  plan: leg.tfplan':
  - by: '  plan: ../leg.tfplan'
    says: "82: tofu.plan: found '../leg.tfplan', expected one word (letters, digits, `.`, `_` and
      `-`)"

'  nics: network_device':
  - by: '  nics: network_device[0]'
    says: "84: tofu.nics: found 'network_device[0]', expected names with dots between, such as
      initialization.nics"
