- mistake: proxmox no table
  replace: "proxmox:\n  ns1:\n    address: 192.0.2.11\n    port: 2201\n    user: root"
  by: "proxmox: [ns1]"
  line: 87
  key: "proxmox"
  says: "found a list, expected a table (`key: value` lines)"

- mistake: proxmox node no table
  replace: "  ns1:\n    address: 192.0.2.11\n    port: 2201\n    user: root"
  by: "  ns1: 192.0.2.11"
  line: 88
  key: "proxmox.ns1"
  says: "found '192.0.2.11', expected a table (`key: value` lines)"

- mistake: proxmox unknown key
  replace: "    user: root"
  by: "    sudo: false"
  line: 91
  key: "proxmox.ns1.sudo"
  says: "unknown key; the closest known key is `user`"

- mistake: proxmox port
  replace: "    port: 2201"
  by: "    port: 0"
  line: 90
  key: "proxmox.ns1.port"
  says: "found the number 0, expected a whole number from 1 to 65535"

- mistake: proxmox user
  replace: "    user: root"
  by: "    user: root@pam"
  line: 91
  key: "proxmox.ns1.user"
  says: "found 'root@pam', expected a login name such as ubuntu"

- mistake: proxmox address
  replace: "    address: 192.0.2.11"
  by: "    address: https://192.0.2.11:8006"
  line: 89
  key: "proxmox.ns1.address"
  says: "found 'https://192.0.2.11:8006', expected an IPv4 address or a host name"

- mistake: proxmox name
  replace: "  ns1:\n    address"
  by: "  ns 1:\n    address"
  line: 88
  key: "proxmox.ns 1"
  says: "found an unusable name, expected a Proxmox node as `proxmox_node` names it"

- mistake: proxmox without a vm
  replace: "  ns1:\n    address"
  by: "  ns2:\n    address"
  line: 88
  key: "proxmox.ns2"
  says: "no VM of this inventory is on it, expected one that a `proxmox_node` names"
