'rehearsal: true':
  - by: 'rehearsal: yes'
    says: '2: rehearsal: found the boolean yes, expected true or false'
  - by: 'rehearsal: "true"'
    says: "2: rehearsal: found 'true', expected true or false; remove the quotes, which make it text"
  - by: 'rehearsal: 1'
    says: '2: rehearsal: found the number 1, expected true or false'

'  port: 2222':
  - by: '  port: true'
    says: '9: bastion.port: found the boolean true, expected a whole number from 1 to 65535'
  - by: '  port: 0600'
    says: '9: bastion.port: found the number 0600, expected a whole number from 1 to 65535'
  - by: "  port: '2222'"
    says: "9: bastion.port: found '2222', expected a whole number from 1 to 65535; remove the quotes, which make it text"
  - by: '  port: 22.5'
    says: '9: bastion.port: found the number 22.5, expected a whole number from 1 to 65535'
  - by: '  port: 1:30'
    says: '9: bastion.port: found the number 1:30, expected a whole number from 1 to 65535'
  - by: '  port: 2_222'
    says: '9: bastion.port: found the number 2_222, expected a whole number from 1 to 65535'
  - by: '  port: 0x16'
    says: '9: bastion.port: found the number 0x16, expected a whole number from 1 to 65535'
  - by: '  port: 65536'
    says: '9: bastion.port: found the number 65536, expected a whole number from 1 to 65535'
  - by: '  port: 0'
    says: '9: bastion.port: found the number 0, expected a whole number from 1 to 65535'
  - by: '  port: -1'
    says: '9: bastion.port: found the number -1, expected a whole number from 1 to 65535'

'  rke2: v1.36.3+rke2r1':
  - by: '  helm: 3.19'
    says: '5: versions.helm: found the number 3.19, expected one line of text (a number, a date or
      yes and no in quotes)'
  - by: '  docs: 2026-08-30'
    says: '5: versions.docs: found the date 2026-08-30, expected one line of text (a number, a date
      or yes and no in quotes)'
  - by: '  docs: yes'
    says: '5: versions.docs: found the boolean yes, expected one line of text (a number, a date or
      yes and no in quotes)'

'  infrastructure: d553643':
  - by: '  infrastructure: 5740404'
    says: '65: commits.infrastructure: found the number 5740404, expected a commit id in quotes (7
      to 40 hexadecimal digits)'
  - by: '  infrastructure: main'
    says: "65: commits.infrastructure: found 'main', expected a commit id in quotes (7 to 40
      hexadecimal digits)"

'stop_method: killall':
  - by: 'stop_method: kill'
    says: "3: stop_method: found 'kill', expected unit or killall"

'    role: worker':
  - by: '    role: etcd'
    says: "33: nodes[3].role: found 'etcd', expected server or agent"

'  user: ubuntu':
  - by: '  user: Ubuntu; rm'
    says: "10: bastion.user: found 'Ubuntu; rm', expected a login name such as ubuntu"

'  interface: eth0':
  - by: "  interface: 'eth0; id'"
    says: "50: keepalived.interface: found 'eth0; id', expected a network interface such as eth0"

'  script: /etc/keepalived/check.sh':
  - by: '  script: check.sh'
    says: "52: keepalived.script: found 'check.sh', expected an absolute path of plain names such as
      /etc/keepalived"
  - by: '  script: /etc/$(id)'
    says: "52: keepalived.script: found '/etc/$(id)', expected an absolute path of plain names such
      as /etc/keepalived"

'  kubeconfig: ~/secrets/kubeconfig':
  - by: '  kubeconfig: ~root/x'
    says: "61: operations.kubeconfig: found '~root/x', expected a path of plain names such as
      ~/secrets/kubeconfig"

'  key: keys/id':
  - by: '  key:'
    says: '12: bastion.key: found nothing, expected a path'
  - by: '  key: ~nosuchuser/id'
    says: "12: bastion.key: found '~nosuchuser/id', expected a path; this user has no home directory
      here"

'worker_label: wetopi.io/role=platform':
  - by: 'worker_label: platform'
    says: "56: worker_label: found 'platform', expected a label as key=value"

'=true:NoSchedule':
  - by: '=true:Sometimes'
    says: "57: control_plane_taint: found 'node-role.kubernetes.io/control-plane=true:Sometimes',
      expected a taint as key=value:effect with an effect of NoSchedule, PreferNoSchedule,
      NoExecute"

'control_plane_taint: node-role.kubernetes.io/control-plane=true:NoSchedule':
  - by: 'control_plane_taint: NoSchedule'
    says: "57: control_plane_taint: found 'NoSchedule', expected a taint as key=value:effect with an
      effect of NoSchedule, PreferNoSchedule, NoExecute"

'  vrid: 51':
  - by: '  vrid: 256'
    says: '49: keepalived.vrid: found the number 256, expected a whole number from 1 to 255'

'    vip_priority: 150':
  - by: '    vip_priority: 255'
    says: '20: nodes[0].vip_priority: found the number 255, expected a whole number from 1 to 254'

"    vm_id: 8011\n":
  - by: ''
    says: '17: nodes[0].vm_id: required key is missing; expected both `proxmox_node` and `vm_id`, or
      neither'

"    proxmox_node: ns1\n    vm_id: 8011":
  - by: "    proxmox_node: a b\n    vm_id: 8011"
    says: "21: nodes[0].proxmox_node: found 'a b', expected one word (letters, digits, `.`, `_` and
      `-`)"
