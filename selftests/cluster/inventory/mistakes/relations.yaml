'  - name: cp02':
  - by: '  - name: cp01'
    says: '23: nodes[1].name: found cp01, which is also nodes[0].name in line 17; expected a
      different name for each'
  - by: '  - name: ops01'
    says: '23: nodes[1].name: found ops01, which is also bastion.name in line 7; expected a
      different name for each'

'  name: natgw01':
  - by: '  name: worker01'
    says: '35: gateway.name: found worker01, which is also nodes[3].name in line 31; expected a
      different name for each'

'    address: 10.72.0.22':
  - by: '    address: 10.72.0.21'
    says: '24: nodes[1].address: found 10.72.0.21, which is also nodes[0].address in line 18;
      expected a different address for each'

"  address: 10.72.0.2\n":
  - by: "  address: 10.72.0.41\n"
    says: '36: gateway.address: found 10.72.0.41, which is also nodes[3].address in line 32;
      expected a different address for each'
  - by: "  address: 10.0.0.2\n"
    says: '36: gateway.address: found 10.0.0.2, expected the address of a machine in
      network.node_lan 10.72.0.0/23'

'  lan_address: 10.72.0.10':
  - by: '  lan_address: 10.72.0.41'
    says: '32: nodes[3].address: found 10.72.0.41, which is also bastion.lan_address in line 11;
      expected a different address for each'
  - by: '  lan_address: 192.0.2.10'
    says: '11: bastion.lan_address: found 192.0.2.10, expected the address of a machine in
      network.node_lan 10.72.0.0/23'

'  address: 192.0.2.10':
  - by: '  address: 10.72.0.21'
    says: "8: bastion.address: found 10.72.0.21, which is also nodes[0].address; expected the
      bastion's own address, or `ssh: {via: NODE}` instead of `bastion`"

'  vm_id: 8031':
  - by: '  vm_id: 8011'
    says: '38: gateway.vm_id: found 8011, which is also nodes[0].vm_id in line 22; expected a
      different VM id for each'

'  vip: 10.72.0.20/23':
  - by: '  vip: 10.72.0.22/23'
    says: '40: network.vip: found 10.72.0.22, which is also nodes[1].address in line 24; expected a
      different address for each'
  - by: '  vip: 10.72.2.20/23'
    says: '40: network.vip: found 10.72.2.20, expected the address of a machine in network.node_lan
      10.72.0.0/23'
  - by: '  vip: 10.72.0.0/23'
    says: '40: network.vip: found 10.72.0.0, expected the address of a machine in network.node_lan
      10.72.0.0/23'
  - by: '  vip: 10.72.1.255/23'
    says: '40: network.vip: found 10.72.1.255, expected the address of a machine in network.node_lan
      10.72.0.0/23'

'    address: 10.72.0.41':
  - by: '    address: 10.73.0.41'
    says: '32: nodes[3].address: found 10.73.0.41, expected the address of a machine in
      network.node_lan 10.72.0.0/23'

'  services: 10.68.0.0/16':
  - by: '  services: 10.67.0.0/16'
    says: '43: network.services: found 10.67.0.0/16, which overlaps network.pods 10.64.0.0/14 in
      line 42; expected disjoint networks'

'  pods: 10.64.0.0/14':
  - by: '  pods: 10.72.0.0/14'
    says: '42: network.pods: found 10.72.0.0/14, which overlaps network.node_lan 10.72.0.0/23 in
      line 41; expected disjoint networks'

'  ceph: 192.168.96.0/20':
  - by: '  ceph: 10.68.16.0/20'
    says: '44: network.ceph: found 10.68.16.0/20, which overlaps network.services 10.68.0.0/16 in
      line 43; expected disjoint networks'

'  tls_san: [10.72.0.20, ':
  - by: '  tls_san: ['
    says: "45: network.tls_san: found no 10.72.0.20, expected the VIP and every server
      (network.vip is missing)"

', 10.72.0.23]':
  - by: ']'
    says: "45: network.tls_san: found no 10.72.0.23, expected the VIP and every server (cp03 is
      missing)"
  - by: ', 10.72.0.23, 10.72.0.23]'
    says: '45: network.tls_san[4]: found 10.72.0.23, which is also network.tls_san[3] in line 45;
      expected a different address for each'

"control-plane\n    vip_priority: 150\n":
  - by: "worker\n"
    says: "16: nodes: found 2 etcd members, expected an odd number: etcd's quorum needs a
      majority"

'    role: worker':
  - by: "    role: control-plane\n    vip_priority: 40"
    says:
      - "16: nodes: found 4 etcd members, expected an odd number: etcd's quorum needs a
        majority"
      - "46: network.tls_san: found no 10.72.0.41, expected the VIP and every server (worker01
        is missing)"
  - by: "    role: worker\n    vip_priority: 1"
    says: "34: nodes[3].vip_priority: found on an agent, expected on servers only"

'    vip_priority: 100':
  - by: '    vip_priority: 150'
    says: '26: nodes[1].vip_priority: found 150, which is also nodes[0].vip_priority in line 20;
      expected a different priority for each'

"    vip_priority: 100\n":
  - by: ''
    says: "23: nodes[1].vip_priority: required key is missing; expected keepalived's priority of
      cp02"

'  supervisor_port: 9345':
  - by: '  supervisor_port: 6443'
    says: '47: network.supervisor_port: found 6443 for the API and the supervisor, expected two
      different ports'

'  monitors: [192.168.96.10]':
  - by: '  monitors: [192.168.112.10]'
    says: '69: ceph.monitors[0]: found 192.168.112.10, expected an address in network.ceph
      192.168.96.0/20'

"  ceph: 192.168.96.0/20\n":
  - by: ''
    says: "67: ceph: found without network.ceph, expected the monitors' network there"

'  dns: busybox:1.36':
  - by: "  dns: 'busybox --privileged'"
    says: "63: images.dns: found 'busybox --privileged', expected a name without spaces or quotes,
      such as busybox:1.36"
  - by: "  'd n s': busybox"
    says: '63: images.d n s: found an unusable name, expected lower-case letters, digits, `_`, `.`
      and `-`'
