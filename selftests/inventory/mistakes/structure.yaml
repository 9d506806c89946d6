- mistake: unknown key
  replace: "network:\n"
  by: "netwrok:\n"
  line: 39
  key: netwrok
  says: unknown key; the closest known key is `network`

- mistake: unknown nested
  replace: '    vip_priority: 150'
  by: '    vip_prioritee: 150'
  line: 20
  key: nodes[0].vip_prioritee
  says: unknown key; the closest known key is `vip_priority`

- mistake: unknown limit
  replace: '  connect: 3'
  by: '  conect: 3'
  line: 75
  key: limits.conect
  says: unknown key; the closest known key is `connect`

- mistake: key twice
  replace: '  port: 2222'
  by: "  port: 2222\n  port: 22"
  line: 10
  key: bastion.port
  says: given twice, first in line 9; expected once

- mistake: top key twice
  replace: 'stop_method: killall'
  by: "stop_method: killall\nname: other"
  line: 4
  key: name
  says: given twice, first in line 1; expected once

- mistake: merge key
  replace: '  port: 2222'
  by: '  <<: {port: 22}'
  line: 9
  key: bastion.<<
  says: unknown key; the closest known key is `vm_id`

- mistake: key not text
  replace: '  port: 2222'
  by: '  [a]: 22'
  line: 9
  key: bastion
  says: 'found a key that is not plain text, expected `key: value` lines'

- mistake: nested list key
  replace: "gateway:\n"
  by: "? {a: b}\n: c\ngateway:\n"
  line: 34
  key: ''
  says: 'found a key that is not plain text, expected `key: value` lines'

- mistake: missing top
  replace: "name: example\n"
  by: ''
  line: 1
  key: name
  says: required key is missing

- mistake: missing nested
  replace: "  user: ubuntu\n"
  by: ''
  line: 6
  key: bastion.user
  says: required key is missing

- mistake: missing in node
  replace: "    role: worker\n"
  by: ''
  line: 31
  key: nodes[3].role
  says: required key is missing

- mistake: missing stop_method
  replace: "stop_method: killall\n"
  by: ''
  line: 1
  key: stop_method
  says: 'required key is missing; expected `killall` (systemctl stop, then rke2-killall.sh: a real
    outage) or `unit` (systemctl stop alone, which leaves etcd and the API running and proves no outage);
    there is no default because it decides what a drill does to a server'

- mistake: null table
  replace: "versions:\n  rke2: v1.36.3+rke2r1\n"
  by: "versions:\n"
  line: 4
  key: versions
  says: 'found nothing, expected a table (`key: value` lines)'

- mistake: table for text
  replace: 'name: example'
  by: 'name: {a: b}'
  line: 1
  key: name
  says: found a table, expected a plain name (lower-case letters, digits, `.` and `-`, at most 63)

- mistake: text for table
  replace: "versions:\n  rke2: v1.36.3+rke2r1\n"
  by: "versions: v1\n"
  line: 4
  key: versions
  says: 'found ''v1'', expected a table (`key: value` lines)'

- mistake: list for table
  replace: "gateway:\n"
  by: "gateway: []\nx:\n"
  line: 35
  key: x
  says: unknown key; the closest known key is `proxmox`

- mistake: nodes table
  replace: "nodes:\n"
  by: "nodes: {}\nimages2:\n"
  line: 17
  key: images2
  says: unknown key; the closest known key is `images`

- mistake: empty list
  replace: '  monitors: [192.168.96.10]'
  by: '  monitors: []'
  line: 69
  key: ceph.monitors
  says: found an empty list, expected a list with at least one element

- mistake: text for list
  replace: '  ports: [3300, 6789]'
  by: '  ports: 3300'
  line: 70
  key: ceph.ports
  says: found the number 3300, expected a list with at least one element

- mistake: plan in no folder
  replace: '  plan: leg.tfplan'
  by: '  plan: ../leg.tfplan'
  line: 82
  key: tofu.plan
  says: 'found ''../leg.tfplan'', expected one word (letters, digits, `.`, `_` and `-`)'

- mistake: path of attributes
  replace: '  nics: network_device'
  by: '  nics: network_device[0]'
  line: 84
  key: tofu.nics
  says: 'found ''network_device[0]'', expected names with dots between, such as initialization.nics'
