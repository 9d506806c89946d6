"proxmox:\n  ns1:\n    address: 192.0.2.11\n    port: 2201\n    user: root":
  - by: 'proxmox: [ns1]'
    says: '87: proxmox: found a list, expected a table (`key: value` lines)'

"  ns1:\n    address: 192.0.2.11\n    port: 2201\n    user: root":
  - by: '  ns1: 192.0.2.11'
    says: "88: proxmox.ns1: found '192.0.2.11', expected a table (`key: value` lines)"

'    user: root':
  - by: '    sudo: false'
    says: '91: proxmox.ns1.sudo: unknown key; the closest known key is `user`'
  - by: '    user: root@pam'
    says: "91: proxmox.ns1.user: found 'root@pam', expected a login name such as ubuntu"

'    port: 2201':
  - by: '    port: 0'
    says: '90: proxmox.ns1.port: found the number 0, expected a whole number from 1 to 65535'

'    address: 192.0.2.11':
  - by: '    address: https://192.0.2.11:8006'
    says: "89: proxmox.ns1.address: found 'https://192.0.2.11:8006', expected an IP address or a
      DNS name"

"  ns1:\n    address":
  - by: "  ns 1:\n    address"
    says: '88: proxmox.ns 1: found an unusable name, expected a Proxmox node as `proxmox_node` names
      it'
  - by: "  ns2:\n    address"
    says: '88: proxmox.ns2: no VM of this inventory is on it, expected one that a `proxmox_node`
      names'
