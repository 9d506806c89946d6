name: an overlapping route, a route that bypasses the gateway, a smaller MTU
expect:
  F0.apply: ATTESTED
  F1.a: ATTESTED
  F1.b: ATTESTED
  F1.f: FAIL
  F1.e: FAIL
  F1.gw: FAIL
  F1.ping: FAIL
  F1.trace: FAIL
  F1.3300: FAIL
phase: f
replies:
  - host: rke-cp02
    command: 'ip -j -4 route$'
    stdout: |
      [{"dst":"default","gateway":"10.72.0.2","dev":"eth0","protocol":"static","flags":[]},{"dst":"192.168.100.0/24","dev":"docker0","protocol":"kernel","scope":"link","prefsrc":"192.168.100.1","flags":["linkdown"]}]
  - host: rke-cp03
    command: 'traceroute'
    stdout: |
      traceroute to 192.168.96.10 (192.168.96.10), 4 hops max, 60 byte packets
       1  192.168.96.10  0.203 ms  0.169 ms  0.158 ms
  - host: rke-platform01
    command: 'ping .*-s 1472'
    stdout: |
      PING 192.168.96.10 (192.168.96.10) 1472(1500) bytes of data.
      From 10.72.0.2 icmp_seq=1 Frag needed and DF set (mtu = 1400)

      --- 192.168.96.10 ping statistics ---
      3 packets transmitted, 0 received, +3 errors, 100% packet loss, time 2041ms
    stderr: "ping: local error: message too long, mtu=1400\n"
    rc: 1
  - host: rke-platform02
    command: 'ping -n -c 3 -W 2 192'
    stdout: |
      PING 192.168.96.10 (192.168.96.10) 56(84) bytes of data.
      64 bytes from 192.168.96.10: icmp_seq=1 ttl=63 time=0.378 ms
      64 bytes from 192.168.96.10: icmp_seq=3 ttl=63 time=0.378 ms

      --- 192.168.96.10 ping statistics ---
      3 packets transmitted, 2 received, 33.3333% packet loss, time 2005ms
      rtt min/avg/max/mdev = 0.048/0.158/0.378/0.155 ms
  - host: rke-platform03
    command: 'nc -vz .* 3300'
    stderr: "nc: connect to 192.168.96.10 port 3300 (tcp) failed: Connection refused\n"
    rc: 1
  - host: wetopi-natgw01
    command: 'ip -j route get 10.72.0.21'
    stdout: |
      [{"dst":"10.72.0.21","gateway":"203.0.113.1","dev":"eth1","prefsrc":"203.0.113.31","flags":[],"uid":1000,"cache":[]}]
