'    address: 10.72.0.22':
  - by: '    address: 10.72.0.222.1'
    says: "24: nodes[1].address: found '10.72.0.222.1', expected an IP address or a DNS name"
  - by: '    address: 10.72.0.300'
    says: "24: nodes[1].address: found '10.72.0.300', expected an IP address or a DNS name"
  - by: '    address: 10.72.0.022'
    says: "24: nodes[1].address: found '10.72.0.022', expected an IP address or a DNS name"
  - by: '    address: 10.72.0.22/23'
    says: "24: nodes[1].address: found '10.72.0.22/23', expected an IP address or a DNS name"
  - by: '    address: 10'
    says: "24: nodes[1].address: found the number 10, expected an IP address or a DNS name"
  - by: '    address: 10.72'
    says: "24: nodes[1].address: found the number 10.72, expected an IP address or a DNS name"
  - by: "    address: '::1'"
    says: "24: nodes[1].address: found ::1, expected an IPv4 address, as the built-in runbook
      does"

'  lan_address: 10.72.0.10':
  - by: '  lan_address: 0.0.0.0'
    says: "11: bastion.lan_address: found '0.0.0.0', expected an IPv4 address such as 192.0.2.21"

'  address: 192.0.2.10':
  - by: '  address: ops01:22'
    says: "8: bastion.address: found 'ops01:22', expected an IP address or a DNS name"
  - by: '  address: 192.0.2.256'
    says: "8: bastion.address: found '192.0.2.256', expected an IP address or a DNS name"

'  vip: 10.72.0.20/23':
  - by: '  vip: 10.72.0.20'
    says: "40: network.vip: found 10.72.0.20, expected it with the prefix length that keepalived
      gives it, such as 10.72.0.20/24"
  - by: '  vip: 10.72.0.20/255.255.254.0'
    says: "40: network.vip: found '10.72.0.20/255.255.254.0', expected an IPv4 address with an
      optional prefix length, such as 192.0.2.20/24"
  - by: '  vip: 10.72.0.20/33'
    says: "40: network.vip: found '10.72.0.20/33', expected an IPv4 address with an optional
      prefix length, such as 192.0.2.20/24"

'  pods: 10.64.0.0/14':
  - by: '  pods: 10.65.0.0/14'
    says: "42: network.pods: found '10.65.0.0/14', expected a network such as 10.42.0.0/16, or an
      IPv4 and an IPv6 network with a comma between them; host bits are set, the network
      is 10.64.0.0/14"
  - by: '  pods: 10.64.0.0'
    says: "42: network.pods: found '10.64.0.0', expected a network such as 10.42.0.0/16, or an
      IPv4 and an IPv6 network with a comma between them"
  - by: '  pods: 10.64.0.0/99'
    says: "42: network.pods: found '10.64.0.0/99', expected a network such as 10.42.0.0/16, or an
      IPv4 and an IPv6 network with a comma between them"
