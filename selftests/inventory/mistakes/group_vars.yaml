- mistake: group_vars unknown fact
  replace: "  vip: rke2_vip"
  by: "  token: rke2_token"
  line: 94
  key: "group_vars.token"
  says: "unknown key; the closest known key is `tls_san`"

- mistake: group_vars no names
  replace: "  vip: rke2_vip\n  server_url: rke2_server_url\n"
  by: ""
  line: 92
  key: "group_vars"
  says: "names no variable, expected one for a fact at least"

- mistake: group_vars name
  replace: "  vip: rke2_vip"
  by: "  vip: \"{{ vip }}\""
  line: 94
  key: "group_vars.vip"
  says: "found '{{ vip }}', expected one word (letters, digits, `.`, `_` and `-`)"

- mistake: group_vars outside
  replace: "  file: ansible/group_vars/all.yml"
  by: "  file: ../all.yml"
  line: 93
  key: "group_vars.file"
  says: "found '../all.yml', expected a relative path such as group_vars/all.yml"

- mistake: group_vars absolute
  replace: "  file: ansible/group_vars/all.yml"
  by: "  file: /etc/all.yml"
  line: 93
  key: "group_vars.file"
  says: "found '/etc/all.yml', expected a relative path such as group_vars/all.yml"

- mistake: group_vars no table
  replace: "group_vars:\n  file: ansible/group_vars/all.yml\n  vip: rke2_vip\n  server_url: rke2_server_url"
  by: "group_vars: all.yml"
  line: 92
  key: "group_vars"
  says: "found 'all.yml', expected a table (`key: value` lines)"
