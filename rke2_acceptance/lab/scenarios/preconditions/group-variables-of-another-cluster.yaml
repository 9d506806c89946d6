name: the group variables have another VIP, another pod network, and a missing TLS name
phase: "0"
expect: {"0.2": FAIL, "0.7": FAIL}
files:
  - path: ansible/inventories/prod/group_vars/all.yml
    content: |
      rke2_api_vip: 10.72.0.200
      rke2_server_url: https://10.72.0.20:9345
      rke2_cluster_cidr: 10.42.0.0/16
      rke2_service_cidr: 10.68.0.0/16
      rke2_tls_san: [10.72.0.20, 10.72.0.21, 10.72.0.22]
