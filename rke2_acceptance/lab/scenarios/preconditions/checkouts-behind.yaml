name: the checkouts are older than the fix and the decisions, and the token is readable by others and guessable
phase: "0"
expect: {"0.1": FAIL, "0.2": FAIL, "0.4": FAIL, "0.5": FAIL, "0.9": FAIL}
files:
  - {path: infrastructure, git: behind}
  - {path: docs, git: behind}
  - {path: ansible/files/rke2/node-token, content: "letmein\n", mode: "0644"}
  - {path: ansible/inventories/prod/hosts.json, mode: "0644"}
  - {path: .venv/bin/ansible-playbook, delete: true}
