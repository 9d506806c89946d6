name: no default route, an unreachable one, a black hole
expect:
  F0.apply: ATTESTED
  F1.a: ATTESTED
  F1.b: ATTESTED
  F1.f: FAIL
  F1.d: UNKNOWN
  F1.e: FAIL
  F1.ping: FAIL
  F1.trace: FAIL
  F1.3300: FAIL
  F1.6789: FAIL
phase: f
replies:
  - host: rke-cp01
    command: 'ip -j route get 192'
    stderr: "RTNETLINK answers: Network is unreachable\n"
    rc: 2
  - host: rke-cp01
    command: '^ping'
    stderr: "ping: connect: Network is unreachable\n"
    rc: 2
  - host: rke-cp01
    command: '^traceroute'
    stdout: "traceroute to 192.168.96.10 (192.168.96.10), 4 hops max, 60 byte packets"
    stderr: "\nconnect: Network is unreachable\n"
    rc: 1
  - host: rke-cp01
    command: '^nc .* 3300'
    stderr: "nc: connect to 192.168.96.10 port 3300 (tcp) failed: Network is unreachable\n"
    rc: 1
  - host: rke-cp01
    command: '^nc .* 6789'
    stderr: "nc: command not found\n"
    rc: 127
  - host: rke-cp01
    command: 'dev/tcp'
    stderr: "bash: connect: Network is unreachable\nbash: line 1: /dev/tcp/192.168.96.10/6789: Network is unreachable\n"
    rc: 1
  - host: rke-cp02
    command: 'ip -j route get 192'
    stderr: "RTNETLINK answers: No route to host\n"
    rc: 2
  - host: rke-cp02
    command: '^ping'
    stderr: "ping: connect: No route to host\n"
    rc: 2
  - host: rke-cp02
    command: '^traceroute'
    stdout: "traceroute to 192.168.96.10 (192.168.96.10), 4 hops max, 60 byte packets"
    stderr: "\nconnect: No route to host\n"
    rc: 1
  - host: rke-cp02
    command: '^nc .* 3300'
    stderr: "nc: connect to 192.168.96.10 port 3300 (tcp) failed: No route to host\n"
    rc: 1
  - host: rke-cp02
    command: '^nc .* 6789'
    stderr: "nc: command not found\n"
    rc: 127
  - host: rke-cp02
    command: 'dev/tcp'
    stderr: "bash: connect: No route to host\nbash: line 1: /dev/tcp/192.168.96.10/6789: No route to host\n"
    rc: 1
  - host: rke-cp03
    command: 'ip -j route get 192'
    stderr: "RTNETLINK answers: Invalid argument\n"
    rc: 2
  - host: rke-cp03
    command: '^ping'
    stderr: "ping: connect: Invalid argument\n"
    rc: 2
  - host: rke-cp03
    command: '^traceroute'
    stdout: "traceroute to 192.168.96.10 (192.168.96.10), 4 hops max, 60 byte packets"
    stderr: "\nconnect: Invalid argument\n"
    rc: 1
  - host: rke-cp03
    command: '^nc .* 3300'
    stderr: "nc: connect to 192.168.96.10 port 3300 (tcp) failed: Invalid argument\n"
    rc: 1
  - host: rke-cp03
    command: '^nc .* 6789'
    stderr: "nc: command not found\n"
    rc: 127
  - host: rke-cp03
    command: 'dev/tcp'
    stderr: "bash: connect: Invalid argument\nbash: line 1: /dev/tcp/192.168.96.10/6789: Invalid argument\n"
    rc: 1
