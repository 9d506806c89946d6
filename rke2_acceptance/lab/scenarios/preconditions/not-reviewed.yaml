name: a commit that nobody reviewed, a file that is not committed, another Ansible, a VM that bypasses the bastion
phase: "0"
expect: {"0.2": FAIL, "0.5": FAIL, "0.9": FAIL}
files:
  - {path: infrastructure, git: unreviewed}
  - {path: ansible/playbooks/own.yml, content: "---\n"}
  - path: ansible/inventories/prod/hosts.json
    content: |
      {"all": {"hosts": {"rke-cp01": {"ansible_host": "10.72.0.21"}, "stranger": {"ansible_host": "10.72.0.99"}},
               "children": {"local": {"hosts": {"localhost": {"ansible_connection": "local"}}}}}}
  - path: .venv/bin/ansible-playbook
    content: "#!/bin/sh\necho 'ansible-playbook [core 2.16.0]'\n"
    mode: "0700"
