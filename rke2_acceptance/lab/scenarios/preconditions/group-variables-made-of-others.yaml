name: a group variable is computed from another one, and one is missing
phase: "0"
expect: {"0.2": FAIL, "0.7": UNKNOWN}
files:
  - path: ansible/inventories/prod/group_vars/all.yml
    content: |
      rke2_api_vip: 10.72.0.20
      rke2_server_url: "https://{{ rke2_api_vip | ipaddr('address') }}:9345"
      rke2_cluster_cidr: 10.64.0.0/14
      rke2_tls_san: [10.72.0.20, 10.72.0.21, 10.72.0.22, 10.72.0.23]
