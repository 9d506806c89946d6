- mistake: flag yes
  replace: 'rehearsal: true'
  by: 'rehearsal: yes'
  line: 2
  key: rehearsal
  says: found the boolean yes, expected true or false

- mistake: flag text
  replace: 'rehearsal: true'
  by: 'rehearsal: "true"'
  line: 2
  key: rehearsal
  says: found 'true', expected true or false

- mistake: flag int
  replace: 'rehearsal: true'
  by: 'rehearsal: 1'
  line: 2
  key: rehearsal
  says: found the number 1, expected true or false

- mistake: int bool
  replace: '  port: 2222'
  by: '  port: true'
  line: 9
  key: bastion.port
  says: found the boolean true, expected a whole number from 1 to 65535

- mistake: int octal
  replace: '  port: 2222'
  by: '  port: 0600'
  line: 9
  key: bastion.port
  says: found the number 0600, expected a whole number from 1 to 65535

- mistake: int quoted
  replace: '  port: 2222'
  by: '  port: ''2222'''
  line: 9
  key: bastion.port
  says: found '2222', expected a whole number from 1 to 65535

- mistake: int float
  replace: '  port: 2222'
  by: '  port: 22.5'
  line: 9
  key: bastion.port
  says: found the number 22.5, expected a whole number from 1 to 65535

- mistake: int sexagesimal
  replace: '  port: 2222'
  by: '  port: 1:30'
  line: 9
  key: bastion.port
  says: found the number 1:30, expected a whole number from 1 to 65535

- mistake: int underscore
  replace: '  port: 2222'
  by: '  port: 2_222'
  line: 9
  key: bastion.port
  says: found the number 2_222, expected a whole number from 1 to 65535

- mistake: int hex
  replace: '  port: 2222'
  by: '  port: 0x16'
  line: 9
  key: bastion.port
  says: found the number 0x16, expected a whole number from 1 to 65535

- mistake: int high
  replace: '  port: 2222'
  by: '  port: 65536'
  line: 9
  key: bastion.port
  says: found the number 65536, expected a whole number from 1 to 65535

- mistake: int zero
  replace: '  port: 2222'
  by: '  port: 0'
  line: 9
  key: bastion.port
  says: found the number 0, expected a whole number from 1 to 65535

- mistake: int negative
  replace: '  port: 2222'
  by: '  port: -1'
  line: 9
  key: bastion.port
  says: found the number -1, expected a whole number from 1 to 65535

- mistake: version float
  replace: '  rke2: v1.36.3+rke2r1'
  by: '  helm: 3.19'
  line: 5
  key: versions.helm
  says: found the number 3.19, expected one line of text (a number, a date or yes and no in quotes)

- mistake: version date
  replace: '  rke2: v1.36.3+rke2r1'
  by: '  docs: 2026-08-30'
  line: 5
  key: versions.docs
  says: found the date 2026-08-30, expected one line of text (a number, a date or yes and no in quotes)

- mistake: version yes
  replace: '  rke2: v1.36.3+rke2r1'
  by: '  docs: yes'
  line: 5
  key: versions.docs
  says: found the boolean yes, expected one line of text (a number, a date or yes and no in quotes)

- mistake: commit number
  replace: '  infrastructure: d553643'
  by: '  infrastructure: 5740404'
  line: 65
  key: commits.infrastructure
  says: found the number 5740404, expected a commit id in quotes (7 to 40 hexadecimal digits)

- mistake: commit bad
  replace: '  infrastructure: d553643'
  by: '  infrastructure: main'
  line: 65
  key: commits.infrastructure
  says: found 'main', expected a commit id in quotes (7 to 40 hexadecimal digits)

- mistake: stop method
  replace: 'stop_method: killall'
  by: 'stop_method: kill'
  line: 3
  key: stop_method
  says: found 'kill', expected unit or killall

- mistake: role
  replace: '    role: worker'
  by: '    role: etcd'
  line: 33
  key: nodes[3].role
  says: found 'etcd', expected control-plane or worker

- mistake: user
  replace: '  user: ubuntu'
  by: '  user: Ubuntu; rm'
  line: 10
  key: bastion.user
  says: found 'Ubuntu; rm', expected a login name such as ubuntu

- mistake: interface
  replace: '  interface: eth0'
  by: '  interface: ''eth0; id'''
  line: 50
  key: keepalived.interface
  says: found 'eth0; id', expected a network interface such as eth0

- mistake: script relative
  replace: '  script: /etc/keepalived/check.sh'
  by: '  script: check.sh'
  line: 52
  key: keepalived.script
  says: found 'check.sh', expected an absolute path of plain names such as /etc/keepalived

- mistake: script shell
  replace: '  script: /etc/keepalived/check.sh'
  by: '  script: /etc/$(id)'
  line: 52
  key: keepalived.script
  says: found '/etc/$(id)', expected an absolute path of plain names such as /etc/keepalived

- mistake: bastion path
  replace: '  kubeconfig: ~/secrets/kubeconfig'
  by: '  kubeconfig: ~root/x'
  line: 61
  key: operations.kubeconfig
  says: found '~root/x', expected a path of plain names such as ~/secrets/kubeconfig

- mistake: path nothing
  replace: '  key: keys/id'
  by: '  key:'
  line: 12
  key: bastion.key
  says: found nothing, expected a path

- mistake: path no home
  replace: '  key: keys/id'
  by: '  key: ~nosuchuser/id'
  line: 12
  key: bastion.key
  says: found '~nosuchuser/id', expected a path; this user has no home directory here

- mistake: label
  replace: 'worker_label: wetopi.io/role=platform'
  by: 'worker_label: platform'
  line: 56
  key: worker_label
  says: found 'platform', expected a label as key=value

- mistake: taint effect
  replace: =true:NoSchedule
  by: =true:Sometimes
  line: 57
  key: control_plane_taint
  says: found 'node-role.kubernetes.io/control-plane=true:Sometimes', expected a taint as key=value:effect
    with an effect of NoSchedule, PreferNoSchedule, NoExecute

- mistake: taint plain
  replace: 'control_plane_taint: node-role.kubernetes.io/control-plane=true:NoSchedule'
  by: 'control_plane_taint: NoSchedule'
  line: 57
  key: control_plane_taint
  says: found 'NoSchedule', expected a taint as key=value:effect with an effect of NoSchedule, PreferNoSchedule,
    NoExecute

- mistake: vrid
  replace: '  vrid: 51'
  by: '  vrid: 256'
  line: 49
  key: keepalived.vrid
  says: found the number 256, expected a whole number from 1 to 255

- mistake: priority high
  replace: '    vip_priority: 150'
  by: '    vip_priority: 255'
  line: 20
  key: nodes[0].vip_priority
  says: found the number 255, expected a whole number from 1 to 254

- mistake: vm half
  replace: "    vm_id: 8011\n"
  by: ''
  line: 17
  key: nodes[0].vm_id
  says: required key is missing; expected both `proxmox_node` and `vm_id`, or neither

- mistake: proxmox word
  replace: "    proxmox_node: ns1\n    vm_id: 8011"
  by: "    proxmox_node: a b\n    vm_id: 8011"
  line: 21
  key: nodes[0].proxmox_node
  says: found 'a b', expected one word (letters, digits, `.`, `_` and `-`)
