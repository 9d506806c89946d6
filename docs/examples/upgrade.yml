# An Ansible playbook that upgrades RKE2 node by node, with the suite's gates between the nodes.
# It needs only ansible-core 2.12 or later, and rke2-acceptance on the workstation. See docs/upgrades.md.
#
#   ansible-playbook -i hosts.ini upgrade.yml -e rke2_version=v1.36.4+rke2r1 -e rke2_inventory=cluster.yaml
#
# Ansible's inventory must have the groups rke2_servers and rke2_agents.
# Run the same command again to continue after a failure. Nodes that have passed are left alone.
# --check only reads the state of the roll. --limit upgrades only those nodes, and leaves the roll
# open while others remain.
#
# Each node keeps its install method and its directory. The play stops before a node that has both
# the RPMs and a tarball, or whose RPMs need transactional-update and a reboot.
#
# Optional variables:
#
#   rke2_drain                  Whether to drain each node. The default is false.
#   rke2_drain_options          A list of options for `kubectl drain`. The default deletes the data
#                               in emptyDir volumes: --ignore-daemonsets, --delete-emptydir-data
#                               and --timeout=10m.
#   rke2_parallel               How many agents may go at once. Give Ansible as many --forks. An agent
#                               that fits into no batch goes alone at the end.
#   rke2_resume                 The nodes that an interrupted play has left reserved, with commas
#                               between them. Make sure that nobody else is working on them.
#   rke2_accept                 A list of values for --accept.
#   rke2_checks                 A list of values for --checks.
#   rke2_skip                   A list of values for --skip.
#   rke2_network                Whether to pass --network. The default is false.
#   rke2_installer_url          Where each node gets RKE2's installer. A file:// URL works too.
#   rke2_installer_checksum     The installer's checksum, as sha256:DIGEST. By default it is not checked.
#   rke2_installer_environment  More variables for the installer, such as INSTALL_RKE2_ARTIFACT_PATH.
#   rke2_snapshot_directory     The workstation's directory for the snapshots, by default
#                               ~/rke2-snapshots. Ansible holds a snapshot in memory while it copies it.
#   rke2_snapshot_host          A server with etcd. The default is the first that is not skipped.
#   rke2_kubectl_host           A server with an API server. The default is the last that is not skipped.
#   rke2_node_name              A host's name in the suite's inventory, if it differs from Ansible's.
#   rke2_prefix                 Where RKE2 is installed, unless that is /usr/local, /opt/rke2 or /usr.
#   rke2_data_dir               RKE2's data directory, by default /var/lib/rancher/rke2.
#   rke2_acceptance_command     The suite's command, by default rke2-acceptance.
#   rke2_acceptance_options     A list of options for every call of the suite, such as --reports=DIR.
#                               If sudo needs a password, add --sudo-password-file=FILE here, and
#                               give Ansible --ask-become-pass.
---
- name: Check that the upgrade may start
  hosts: rke2_servers:rke2_agents
  gather_facts: false
  any_errors_fatal: true
  run_once: true
  # The rke2_* variables are your settings. Set them in Ansible's inventory or with -e.
  vars: &settings
    acceptance_command: "{{ rke2_acceptance_command | default('rke2-acceptance') }}"
    acceptance_options: "{{ ['--inventory=' ~ rke2_inventory] + rke2_acceptance_options | default([]) }}"
    step_options: >-
      {{ rke2_accept | default([]) | map('regex_replace', '^', '--accept=') | list
         + rke2_checks | default([]) | map('regex_replace', '^', '--checks=') | list
         + rke2_skip | default([]) | map('regex_replace', '^', '--skip=') | list
         + acceptance_options }}
    skipped_nodes: "{{ rke2_skip | default([]) | map('regex_replace', ' *:.*', '') | list + roll.skipped | list }}"
    resumed_nodes: "{{ rke2_resume | default('') | regex_findall('[^, ]+') }}"
    installer_url: "{{ rke2_installer_url | default('https://get.rke2.io') }}"
    installer_path: /run/rke2-install.sh
    snapshot_host: "{{ rke2_snapshot_host | default(usable_servers | first) }}"
    snapshot_directory: "{{ [working_directory, rke2_snapshot_directory | default('~/rke2-snapshots') | expanduser] | path_join }}"
    kubectl_host: "{{ rke2_kubectl_host | default(usable_servers | last) }}"
    kubectl:
      - "{{ hostvars[kubectl_host].rke2_data_dir | default('/var/lib/rancher/rke2') }}/bin/kubectl"
      - --kubeconfig=/etc/rancher/rke2/rke2.yaml
    snapshot_command:
      - env
      - "PATH={{ hostvars[snapshot_host].rke2_prefix | default('/usr/local') }}/bin:/opt/rke2/bin:/usr/bin:/bin"
      - rke2
      - etcd-snapshot
    snapshot_options: >-
      {{ ['--data-dir', hostvars[snapshot_host].rke2_data_dir] if hostvars[snapshot_host].rke2_data_dir is defined else [] }}
    # Ansible would run local commands in the playbook's directory, where relative paths differ.
    working_directory: "{{ lookup('ansible.builtin.env', 'PWD') | default(playbook_dir, true) }}"
    node_name: "{{ rke2_node_name | default(inventory_hostname) }}"
    unit: "{{ 'rke2-server' if inventory_hostname in groups.rke2_servers else 'rke2-agent' }}"
    roll: "{{ status.stdout | from_json }}"
  tasks:
    - name: Require the version and the inventory
      ansible.builtin.assert:
        that:
          - rke2_version | default('') is match('v[0-9]+[.][0-9]+[.][0-9]+[+]rke2r[0-9]+$')
          - rke2_inventory is defined
        fail_msg: Pass -e rke2_version=VERSION, such as v1.36.4+rke2r1, and -e rke2_inventory=FILE.
        quiet: true

    - &read_status
      name: Read the state of the roll
      ansible.builtin.command:
        argv: "{{ [acceptance_command, 'upgrade', 'status', '--json'] + acceptance_options }}"
        chdir: "{{ working_directory }}"
      delegate_to: localhost
      vars:
        ansible_become: false
      check_mode: false
      changed_when: false
      failed_when: false
      register: status

    - &require_status
      name: Stop if the state cannot be read
      ansible.builtin.assert:
        that: status.stdout | default('') is match('[{]')
        fail_msg: "{{ status.stdout_lines | default([]) + status.stderr_lines | default([]) or status.msg }}"
        quiet: true

    - name: Require that no roll to another version is open
      ansible.builtin.assert:
        that: not roll.open or roll.target == rke2_version
        fail_msg: Roll {{ roll.id }} to {{ roll.target }} is open. Finish it, or close it with `upgrade abandon`.
        quiet: true

    - name: Find the host of each node
      ansible.builtin.set_fact:
        hosts_by_node: "{{ hosts_by_node | default({}) | combine({hostvars[item].rke2_node_name | default(item): item}) }}"
      loop: "{{ groups.rke2_servers + groups.rke2_agents | default([]) }}"

    - name: Decide whether anything is left to do
      ansible.builtin.set_fact:
        usable_servers: >-
          {{ groups.rke2_servers
             | reject('in', skipped_nodes | select('in', hosts_by_node) | map('extract', hosts_by_node) | list) | list }}
        is_complete: "{{ roll.outcome == 'completed' and roll.target == rke2_version }}"
        has_started: "{{ roll.open and roll.nodes.values() | reject('eq', 'pending') | list | length > 0 }}"

    - name: Show the state of the upgrade
      ansible.builtin.debug:
        msg: >-
          {% if is_complete %}The upgrade to {{ rke2_version }} is complete.
          {%- elif roll.open %}Roll {{ roll.id }} is open. Remaining nodes: {{ roll.remaining | join(', ') or 'none' }}.
          {%- else %}No roll is open, so the upgrade to {{ rke2_version }} starts with a snapshot.{% endif %}

    - name: End here with --check, or if the upgrade is complete
      ansible.builtin.meta: end_play
      when: ansible_check_mode or is_complete

    # Once a node has changed, only the first snapshot is still of the old version.
    - name: Take a snapshot and copy it to this workstation
      when: not has_started
      vars:
        snapshot_name: pre-upgrade
      block: &take_snapshot
        - name: Save an etcd snapshot
          ansible.builtin.command:
            argv: "{{ snapshot_command + ['save', '--name', snapshot_name] + snapshot_options }}"
          delegate_to: "{{ snapshot_host }}"
          become: true
          register: saved
          changed_when: true
          # RKE2 can exit 0 without having saved anything.
          failed_when: saved.rc != 0 or saved.stderr is not search('Snapshot \S+ saved')

        - name: List the snapshots
          ansible.builtin.command:
            argv: "{{ snapshot_command + ['ls', '-o', 'json'] + snapshot_options }}"
          delegate_to: "{{ snapshot_host }}"
          become: true
          register: listing
          changed_when: false

        - name: Create a private directory for the copy
          ansible.builtin.file:
            path: "{{ snapshot_directory }}"
            state: directory
            mode: "0700"
          delegate_to: localhost
          vars:
            ansible_become: false

        - name: Copy the snapshot
          ansible.builtin.fetch:
            src: >-
              {{ (listing.stdout | from_json)['items'] | map(attribute='spec')
                 | selectattr('snapshotName', 'in', saved_names) | map(attribute='location')
                 | select('match', 'file://') | first | replace('file://', '') }}
            dest: "{{ snapshot_directory }}/"
            flat: true
          delegate_to: "{{ snapshot_host }}"
          become: true
          vars:
            saved_names: "{{ saved.stderr | regex_findall('Snapshot ([^ ]+) saved') }}"

    # An unfinished node would fail these gates, so it is continued first.
    - name: Run `upgrade before`
      when: roll.in_progress is subset(skipped_nodes)
      ansible.builtin.command:
        argv: >-
          {{ [acceptance_command, 'upgrade', 'before', '--to=' ~ rke2_version, '--snapshot-copy=' ~ snapshot_directory]
             + (['--drain'] if rke2_drain | default(roll.open and roll.drains) | bool else [])
             + (['--network'] if rke2_network | default(false) | bool else [])
             + (['--parallel=' ~ rke2_parallel] if rke2_parallel is defined else [])
             + step_options }}
        chdir: "{{ working_directory }}"
      <<: &run_gates
        delegate_to: localhost
        vars:
          ansible_become: false
        changed_when: false
        failed_when: false
        register: gates

    # A failed command would print its output as one long line of JSON.
    - &require_gates
      name: Show the gates, and stop unless they passed
      when: gates is not skipped
      block:
        - &show_gates
          name: Show the gates
          ansible.builtin.debug:
            msg: "{{ gates.stderr_lines | default([]) + gates.stdout_lines | default([]) or gates.msg }}"

        - name: Stop unless the gates passed
          ansible.builtin.fail:
            msg: The gates above did not pass. Follow their advice, and then run this playbook again.
          when: gates.rc != 0

    - *read_status
    - *require_status

    # A node that has failed may have to wait for the reserved ones, so those come first.
    - name: Put the remaining nodes in order
      ansible.builtin.set_fact:
        queue: >-
          {{ (roll.nodes | dict2items | selectattr('value', 'eq', 'reserved') | map(attribute='key') | list
              + roll.in_progress + roll.remaining) | unique | reject('in', skipped_nodes) | list }}

    - name: Require a host for each remaining node
      ansible.builtin.assert:
        that: queue is subset(hosts_by_node | list)
        fail_msg: >-
          No host in rke2_servers or rke2_agents is {{ queue | difference(hosts_by_node | list) | join(', ') }}.
          Add it to Ansible's inventory, or set rke2_node_name on a host whose name differs from its node's.
        quiet: true

    - name: Queue the remaining nodes
      ansible.builtin.add_host:
        name: "{{ hosts_by_node[item] }}"
        groups: "{{ ['rke2_remaining'] + (['rke2_alone'] if goes_alone | bool else []) }}"
        batch_size: "{{ roll.parallel }}"
      vars:
        agents: >-
          {{ roll.nodes | reject('in', skipped_nodes) | select('in', hosts_by_node) | map('extract', hosts_by_node)
             | reject('in', groups.rke2_servers) | list }}
        goes_alone: >-
          {{ roll.parallel == 1 or item in roll.in_progress or hosts_by_node[item] in groups.rke2_servers + agents[:1] }}
      loop: "{{ queue }}"
      changed_when: false

- name: Upgrade one node
  hosts: rke2_alone
  serial: 1
  gather_facts: false
  any_errors_fatal: true
  vars: *settings
  tasks: &upgrade_nodes
    # Starting rke2-server on an agent, because the host is in the wrong group, would make it a server.
    - name: Require that the host has this role
      ansible.builtin.shell: systemctl is-enabled --quiet {{ unit }} || systemctl is-active --quiet {{ unit }}
      changed_when: false

    # Left to itself, the installer chooses by the operating system, whatever is installed.
    - name: Find out how RKE2 was installed
      ansible.builtin.shell: |
        if rpm -q rke2-common >/dev/null 2>&1; then echo rpm; else echo tar; fi
        if [ -x /usr/sbin/transactional-update ]; then echo transactional; fi
        systemctl show --property=ExecStart {{ unit }}
      register: installation
      changed_when: false

    - name: Remember how RKE2 was installed
      ansible.builtin.set_fact:
        install_method: "{{ installation.stdout_lines[0] }}"
        install_prefix: >-
          {{ installation.stdout | regex_findall('path=(/[^ ]*)/bin/rke2 ') | first | default(rke2_prefix | default('')) }}

    - name: Require that the RPMs can be upgraded in place
      ansible.builtin.assert:
        that:
          - install_prefix in ['', '/usr']
          - "'transactional' not in installation.stdout_lines"
        fail_msg: >-
          {% if 'transactional' in installation.stdout_lines %}New RPMs need a reboot on {{ node_name }}, so upgrade it by hand.
          {%- else %}{{ node_name }} has RKE2's RPMs, but runs a tarball from {{ install_prefix }}. Remove one of the two.{% endif %}
        quiet: true
      when: install_method == 'rpm'

    - name: Download the installer
      ansible.builtin.get_url:
        url: "{{ installer_url }}"
        checksum: "{{ rke2_installer_checksum | default(omit) }}"
        dest: "{{ installer_path }}"
        mode: "0700"
        force: true
      become: true

    # A node whose gates failed is continued. One that is only reserved may belong to a run that is
    # still working on it, so you must name it in rke2_resume.
    - name: Run `upgrade next`
      when: inventory_hostname == ansible_play_batch[0]
      ansible.builtin.command:
        argv: >-
          {{ [acceptance_command, 'upgrade', 'next', node_name]
             + (['--resume'] if roll.nodes[node_name] == 'failed' or node_name in resumed_nodes else [])
             + step_options }}
        chdir: "{{ working_directory }}"
      <<: *run_gates

    - name: Explain how to continue a reserved node
      ansible.builtin.debug:
        msg: >-
          If no other run is working on {{ roll.in_progress | join(' or ') }},
          run this playbook again with -e rke2_resume={{ roll.in_progress | join(',') }}.
      when: gates is not skipped and gates.rc != 0 and roll.nodes[node_name] == 'reserved' and node_name not in resumed_nodes

    - *require_gates

    # These must not wait for the reserved agents, which Ansible changes only after this task.
    - name: Run `upgrade next --no-wait` for the other agents of the batch
      when: inventory_hostname != ansible_play_batch[0]
      throttle: 1
      ansible.builtin.command:
        argv: "{{ [acceptance_command, 'upgrade', 'next', node_name, '--no-wait'] + step_options }}"
        chdir: "{{ working_directory }}"
      <<: *run_gates

    - <<: *show_gates
      when: gates is not skipped

    - name: Leave the agents that do not fit for a later batch
      ansible.builtin.set_fact:
        is_reserved: "{{ gates is skipped or gates.rc == 0 }}"

    # If one agent fails, the others of its batch are finished and are not left drained.
    - name: Change the reserved nodes
      when: is_reserved | bool
      any_errors_fatal: false
      block:
        - name: Drain the node
          ansible.builtin.command:
            argv: >-
              {{ kubectl + ['drain', node_name]
                 + rke2_drain_options | default(['--ignore-daemonsets', '--delete-emptydir-data', '--timeout=10m']) }}
          delegate_to: "{{ kubectl_host }}"
          become: true
          changed_when: true
          when: roll.drains

        - register: process_before
          <<: &identify_process
            name: Identify the running RKE2
            ansible.builtin.command: systemctl show --property=InvocationID,ExecMainStartTimestampMonotonic {{ unit }}
            changed_when: false
            when: install_method == 'rpm'

        - name: Install the new version
          ansible.builtin.command:
            argv: [sh, "{{ installer_path }}"]
          environment: >-
            {{ {'INSTALL_RKE2_VERSION': rke2_version, 'INSTALL_RKE2_TYPE': unit | replace('rke2-', ''), 'INSTALL_RKE2_METHOD': install_method}
               | combine({'INSTALL_RKE2_TAR_PREFIX': install_prefix} if install_method == 'tar' and install_prefix else {})
               | combine(rke2_installer_environment | default({})) }}
          become: true
          changed_when: true

        - register: process_after
          <<: *identify_process

        # New RPMs restart a running RKE2 by themselves, and a second restart would interrupt that start.
        # RKE2's unit may take forever to start, so the gates do the waiting and say what is wrong.
        - name: Restart RKE2, unless the installation has done so
          ansible.builtin.systemd:
            name: "{{ unit }}"
            state: restarted
            no_block: true
          become: true
          when: install_method == 'tar' or process_before.stdout == process_after.stdout

        - name: Wait for RKE2 before the node accepts pods again
          ansible.builtin.command: systemctl is-active {{ unit }}
          register: started
          until: started.rc == 0
          retries: 360
          delay: 5
          changed_when: false
          ignore_errors: true
          when: roll.drains

        - name: Uncordon the node
          ansible.builtin.command:
            argv: "{{ kubectl + ['uncordon', node_name] }}"
          delegate_to: "{{ kubectl_host }}"
          become: true
          register: uncordoned
          until: uncordoned.rc == 0
          retries: 24
          delay: 5
          changed_when: true
          ignore_errors: true
          when: roll.drains and started.rc == 0

        - name: Run `upgrade node`
          ansible.builtin.command:
            argv: "{{ [acceptance_command, 'upgrade', 'node', node_name] + step_options }}"
            chdir: "{{ working_directory }}"
          <<: *run_gates

        - *require_gates

        - name: Remember that the node has passed
          ansible.builtin.group_by:
            key: rke2_upgraded
          changed_when: false

    - name: Start no further batch after a failure
      ansible.builtin.fail:
        msg: >-
          The upgrade of {{ ansible_play_hosts_all | difference(ansible_play_hosts) | join(', ') }} failed above.
          Repair that, and then run this playbook again.
      when: ansible_play_hosts_all != ansible_play_hosts and inventory_hostname == ansible_play_batch[0]

# Ansible cannot repeat a play, so the agents get three rounds in batches, and the rest go one by one.
- &upgrade_batches
  name: Upgrade a batch of agents
  hosts: rke2_remaining:!rke2_upgraded
  serial: "{{ hostvars[groups.rke2_remaining[0]].batch_size if 'rke2_remaining' in groups else 1 }}"
  gather_facts: false
  any_errors_fatal: true
  vars: *settings
  tasks: *upgrade_nodes

- *upgrade_batches
- *upgrade_batches

- name: Upgrade an agent that did not fit into any batch
  hosts: rke2_remaining:!rke2_upgraded
  serial: 1
  gather_facts: false
  any_errors_fatal: true
  vars: *settings
  tasks: *upgrade_nodes

- name: Check that everything is back
  hosts: rke2_servers:rke2_agents
  gather_facts: false
  any_errors_fatal: true
  run_once: true
  vars: *settings
  tasks:
    - name: End here with --check, or if the upgrade was already complete
      ansible.builtin.meta: end_play
      when: ansible_check_mode or is_complete

    - *read_status
    - *require_status

    - name: Show the nodes that --limit left out
      ansible.builtin.debug:
        msg: "Roll {{ roll.id }} stays open. Remaining nodes: {{ roll.remaining | join(', ') }}."
      when: roll.remaining | length > 0

    - name: End here if nodes remain
      ansible.builtin.meta: end_play
      when: roll.remaining | length > 0

    - name: Take a snapshot of the new version and copy it to this workstation
      vars:
        snapshot_name: post-upgrade
      block: *take_snapshot

    - name: Run `upgrade after`
      ansible.builtin.command:
        argv: "{{ [acceptance_command, 'upgrade', 'after'] + step_options }}"
        chdir: "{{ working_directory }}"
      <<: *run_gates

    - *require_gates
