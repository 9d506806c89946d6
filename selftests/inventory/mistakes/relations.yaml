- mistake: name twice
  replace: '  - name: cp02'
  by: '  - name: cp01'
  line: 23
  key: nodes[1].name
  says: found cp01, which is also nodes[0].name in line 17; expected a different name for each

- mistake: name bastion
  replace: '  - name: cp02'
  by: '  - name: ops01'
  line: 23
  key: nodes[1].name
  says: found ops01, which is also bastion.name in line 7; expected a different name for each

- mistake: name gateway
  replace: '  name: natgw01'
  by: '  name: worker01'
  line: 35
  key: gateway.name
  says: found worker01, which is also nodes[3].name in line 31; expected a different name for each

- mistake: address twice
  replace: '    address: 10.72.0.22'
  by: '    address: 10.72.0.21'
  line: 24
  key: nodes[1].address
  says: found 10.72.0.21, which is also nodes[0].address in line 18; expected a different address
    for each

- mistake: address gateway
  replace: "  address: 10.72.0.2\n"
  by: "  address: 10.72.0.41\n"
  line: 36
  key: gateway.address
  says: found 10.72.0.41, which is also nodes[3].address in line 32; expected a different address
    for each

- mistake: address bastion lan
  replace: '  lan_address: 10.72.0.10'
  by: '  lan_address: 10.72.0.41'
  line: 32
  key: nodes[3].address
  says: found 10.72.0.41, which is also bastion.lan_address in line 11; expected a different address
    for each

- mistake: bastion is node
  replace: '  address: 192.0.2.10'
  by: '  address: 10.72.0.21'
  line: 8
  key: bastion.address
  says: found 10.72.0.21, which is also nodes[0].address; expected the bastion's own address

- mistake: vm twice
  replace: '  vm_id: 8031'
  by: '  vm_id: 8011'
  line: 38
  key: gateway.vm_id
  says: found 8011, which is also nodes[0].vm_id in line 22; expected a different VM id for each

- mistake: vip is node
  replace: '  vip: 10.72.0.20/23'
  by: '  vip: 10.72.0.22/23'
  line: 40
  key: network.vip
  says: found 10.72.0.22, which is also nodes[1].address in line 24; expected a different address
    for each

- mistake: vip outside
  replace: '  vip: 10.72.0.20/23'
  by: '  vip: 10.72.2.20/23'
  line: 40
  key: network.vip
  says: found 10.72.2.20, expected the address of a machine in network.node_lan 10.72.0.0/23

- mistake: vip network
  replace: '  vip: 10.72.0.20/23'
  by: '  vip: 10.72.0.0/23'
  line: 40
  key: network.vip
  says: found 10.72.0.0, expected the address of a machine in network.node_lan 10.72.0.0/23

- mistake: vip broadcast
  replace: '  vip: 10.72.0.20/23'
  by: '  vip: 10.72.1.255/23'
  line: 40
  key: network.vip
  says: found 10.72.1.255, expected the address of a machine in network.node_lan 10.72.0.0/23

- mistake: node outside
  replace: '    address: 10.72.0.41'
  by: '    address: 10.73.0.41'
  line: 32
  key: nodes[3].address
  says: found 10.73.0.41, expected the address of a machine in network.node_lan 10.72.0.0/23

- mistake: bastion lan outside
  replace: '  lan_address: 10.72.0.10'
  by: '  lan_address: 192.0.2.10'
  line: 11
  key: bastion.lan_address
  says: found 192.0.2.10, expected the address of a machine in network.node_lan 10.72.0.0/23

- mistake: gateway outside
  replace: "  address: 10.72.0.2\n"
  by: "  address: 10.0.0.2\n"
  line: 36
  key: gateway.address
  says: found 10.0.0.2, expected the address of a machine in network.node_lan 10.72.0.0/23

- mistake: overlap
  replace: '  services: 10.68.0.0/16'
  by: '  services: 10.67.0.0/16'
  line: 43
  key: network.services
  says: found 10.67.0.0/16, which overlaps network.pods 10.64.0.0/14 in line 42; expected disjoint
    networks

- mistake: overlap lan
  replace: '  pods: 10.64.0.0/14'
  by: '  pods: 10.72.0.0/14'
  line: 42
  key: network.pods
  says: found 10.72.0.0/14, which overlaps network.node_lan 10.72.0.0/23 in line 41; expected disjoint
    networks

- mistake: overlap ceph
  replace: '  ceph: 192.168.96.0/20'
  by: '  ceph: 10.68.16.0/20'
  line: 44
  key: network.ceph
  says: found 10.68.16.0/20, which overlaps network.services 10.68.0.0/16 in line 43; expected disjoint
    networks

- mistake: san vip
  replace: '  tls_san: [10.72.0.20, '
  by: '  tls_san: ['
  line: 45
  key: network.tls_san
  says: found no 10.72.0.20, expected the VIP and every control plane (network.vip is missing)

- mistake: san cp
  replace: ', 10.72.0.23]'
  by: ']'
  line: 45
  key: network.tls_san
  says: found no 10.72.0.23, expected the VIP and every control plane (cp03 is missing)

- mistake: san twice
  replace: ', 10.72.0.23]'
  by: ', 10.72.0.23, 10.72.0.23]'
  line: 45
  key: network.tls_san[4]
  says: found 10.72.0.23, which is also network.tls_san[3] in line 45; expected a different address
    for each

- mistake: no cp
  replace: "control-plane\n    vip_priority: 150\n"
  by: "worker\n"
  line: 16
  key: nodes
  says: 'found 2 control planes, expected an odd number: etcd''s quorum needs a majority'

- mistake: even cps
  replace: '    role: worker'
  by: "    role: control-plane\n    vip_priority: 40"
  line: 16
  key: nodes
  says: 'found 4 control planes, expected an odd number: etcd''s quorum needs a majority'

- mistake: priority twice
  replace: '    vip_priority: 100'
  by: '    vip_priority: 150'
  line: 26
  key: nodes[1].vip_priority
  says: found 150, which is also nodes[0].vip_priority in line 20; expected a different priority for
    each

- mistake: priority missing
  replace: "    vip_priority: 100\n"
  by: ''
  line: 23
  key: nodes[1].vip_priority
  says: required key is missing; expected keepalived's priority of cp02

- mistake: priority worker
  replace: '    role: worker'
  by: "    role: worker\n    vip_priority: 1"
  line: 34
  key: nodes[3].vip_priority
  says: found on a worker, expected on control planes only

- mistake: ports equal
  replace: '  supervisor_port: 9345'
  by: '  supervisor_port: 6443'
  line: 47
  key: network.supervisor_port
  says: found 6443 for the API and the supervisor, expected two different ports

- mistake: monitor outside
  replace: '  monitors: [192.168.96.10]'
  by: '  monitors: [192.168.112.10]'
  line: 69
  key: ceph.monitors[0]
  says: found 192.168.112.10, expected an address in network.ceph 192.168.96.0/20

- mistake: no ceph net
  replace: "  ceph: 192.168.96.0/20\n"
  by: ''
  line: 67
  key: ceph
  says: found without network.ceph, expected the monitors' network there

- mistake: image space
  replace: '  dns: busybox:1.36'
  by: '  dns: ''busybox --privileged'''
  line: 63
  key: images.dns
  says: found 'busybox --privileged', expected a name without spaces or quotes, such as busybox:1.36

- mistake: entry name
  replace: '  dns: busybox:1.36'
  by: '  ''d n s'': busybox'
  line: 63
  key: images.d n s
  says: found an unusable name, expected lower-case letters, digits, `_`, `.` and `-`
