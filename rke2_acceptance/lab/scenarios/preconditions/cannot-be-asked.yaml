name: nothing fetched, damaged repositories, no JSON, a program that fails, no access to cp01
phase: "0"
expect: {"0.1": UNKNOWN, "0.2": UNKNOWN, "0.4": UNKNOWN, "0.5": UNKNOWN, "0.7": UNKNOWN, "0.9": UNKNOWN}
faults:
  - ssh-refused: rke-cp01
files:
  - {path: docs/.git/refs/heads/main, content: "garbage\n"}
  - {path: infrastructure, git: unfetched}
  - {path: infrastructure/.git/index, content: "garbage that is no index at all\n"}
  - {path: ansible/inventories/prod/hosts.json, content: "{not json"}
  - {path: ansible/inventories/prod/group_vars/all.yml, content: "rke2_api_vip: [not closed\n"}
  - {path: .venv/bin/ansible-playbook, content: "#!/bin/sh\necho broken >&2\nexit 1\n", mode: "0700"}
