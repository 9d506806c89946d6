'  vip: rke2_vip':
  - by: '  token: rke2_token'
    says: '94: group_vars.token: unknown key; the closest known key is `tls_san`'
  - by: '  vip: "{{ vip }}"'
    says: "94: group_vars.vip: found '{{ vip }}', expected one word (letters, digits, `.`, `_` and
      `-`)"

"  vip: rke2_vip\n  server_url: rke2_server_url\n":
  - by: ''
    says: '92: group_vars: found no variable, expected at least one'

'  file: ansible/group_vars/all.yml':
  - by: '  file: ../all.yml'
    says: "93: group_vars.file: found '../all.yml', expected a relative path such as
      group_vars/all.yml"
  - by: '  file: /etc/all.yml'
    says: "93: group_vars.file: found '/etc/all.yml', expected a relative path such as
      group_vars/all.yml"

"group_vars:\n  file: ansible/group_vars/all.yml\n  vip: rke2_vip\n  server_url: rke2_server_url":
  - by: 'group_vars: all.yml'
    says: "92: group_vars: found 'all.yml', expected a table (`key: value` lines)"
