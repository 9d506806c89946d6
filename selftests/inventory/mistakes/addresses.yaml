- mistake: address bad
  replace: '    address: 10.72.0.22'
  by: '    address: 10.72.0.222.1'
  line: 24
  key: nodes[1].address
  says: found '10.72.0.222.1', expected an IPv4 address such as 10.72.0.21

- mistake: address range
  replace: '    address: 10.72.0.22'
  by: '    address: 10.72.0.300'
  line: 24
  key: nodes[1].address
  says: found '10.72.0.300', expected an IPv4 address such as 10.72.0.21

- mistake: address zeros
  replace: '    address: 10.72.0.22'
  by: '    address: 10.72.0.022'
  line: 24
  key: nodes[1].address
  says: found '10.72.0.022', expected an IPv4 address such as 10.72.0.21

- mistake: address prefix
  replace: '    address: 10.72.0.22'
  by: '    address: 10.72.0.22/23'
  line: 24
  key: nodes[1].address
  says: found '10.72.0.22/23', expected an IPv4 address such as 10.72.0.21

- mistake: address int
  replace: '    address: 10.72.0.22'
  by: '    address: 10'
  line: 24
  key: nodes[1].address
  says: found the number 10, expected an IPv4 address such as 10.72.0.21

- mistake: address float
  replace: '    address: 10.72.0.22'
  by: '    address: 10.72'
  line: 24
  key: nodes[1].address
  says: found the number 10.72, expected an IPv4 address such as 10.72.0.21

- mistake: address v6
  replace: '    address: 10.72.0.22'
  by: '    address: ''::1'''
  line: 24
  key: nodes[1].address
  says: found '::1', expected an IPv4 address such as 10.72.0.21

- mistake: address unspecified
  replace: '  lan_address: 10.72.0.10'
  by: '  lan_address: 0.0.0.0'
  line: 11
  key: bastion.lan_address
  says: found '0.0.0.0', expected an IPv4 address such as 10.72.0.21

- mistake: bastion host
  replace: '  address: 192.0.2.10'
  by: '  address: ops01:22'
  line: 8
  key: bastion.address
  says: found 'ops01:22', expected an IPv4 address or a host name

- mistake: bastion address
  replace: '  address: 192.0.2.10'
  by: '  address: 192.0.2.256'
  line: 8
  key: bastion.address
  says: found '192.0.2.256', expected an IPv4 address or a host name

- mistake: vip no prefix
  replace: '  vip: 10.72.0.20/23'
  by: '  vip: 10.72.0.20'
  line: 40
  key: network.vip
  says: found '10.72.0.20', expected an IPv4 address with a prefix length such as 10.72.0.20/23

- mistake: vip mask
  replace: '  vip: 10.72.0.20/23'
  by: '  vip: 10.72.0.20/255.255.254.0'
  line: 40
  key: network.vip
  says: found '10.72.0.20/255.255.254.0', expected an IPv4 address with a prefix length such as 10.72.0.20/23

- mistake: vip prefix
  replace: '  vip: 10.72.0.20/23'
  by: '  vip: 10.72.0.20/33'
  line: 40
  key: network.vip
  says: found '10.72.0.20/33', expected an IPv4 address with a prefix length such as 10.72.0.20/23

- mistake: cidr host bits
  replace: '  pods: 10.64.0.0/14'
  by: '  pods: 10.65.0.0/14'
  line: 42
  key: network.pods
  says: found '10.65.0.0/14', expected an IPv4 network such as 10.72.0.0/23; host bits are set, the
    network is 10.64.0.0/14

- mistake: cidr none
  replace: '  pods: 10.64.0.0/14'
  by: '  pods: 10.64.0.0'
  line: 42
  key: network.pods
  says: found '10.64.0.0', expected an IPv4 network such as 10.72.0.0/23

- mistake: cidr bad
  replace: '  pods: 10.64.0.0/14'
  by: '  pods: 10.64.0.0/99'
  line: 42
  key: network.pods
  says: found '10.64.0.0/99', expected an IPv4 network such as 10.72.0.0/23
