name: every variant of nc, traceroute and arping gives the same result, as does a host without them
expect: {F0.apply: ATTESTED, F1.a: ATTESTED, F1.b: ATTESTED}
phase: f
faults:
  - tool-missing: {host: rke-platform02, tool: traceroute}
replies:
  - host: wetopi-natgw01       # the other arping
    command: 'sudo -n arping'
    stdout: "...\t100% packet loss (0 extra)\n"
    rc: 1
  - host: rke-cp01             # the inetutils variant
    command: '^traceroute'
    stderr: |
      traceroute: invalid option -- 'n'
      Try 'traceroute --help' or 'traceroute --usage' for more
      information.
    rc: 64
  - host: rke-cp02
    command: '^nc -vz'
    stderr: |
      Ncat: Version 7.93 ( https://nmap.org/ncat )
      Ncat: Connected to 192.168.96.10:3300.
      Ncat: 0 bytes sent, 0 bytes received in 0.04 seconds.
  - host: rke-cp03
    command: '^nc -vz'
    stderr: |
      192.168.96.10: inverse host lookup failed: Host name lookup failure
      (UNKNOWN) [192.168.96.10] 3300 (?) open
  - host: rke-platform01
    command: '^nc -vz'
    stderr: |
      nc: invalid option -- 'v'
      BusyBox v1.35.0 (Debian 1:1.35.0-4+deb12u1+b1) multi-call binary.

      Usage: nc [-iN] [-wN] [-l] [-p PORT] [-f FILE|IPADDR PORT] [-e PROG]
    rc: 1
  - host: rke-platform02
    command: '^nc -vz'
    stderr: "bash: line 1: nc: command not found\n"
    rc: 127
  - host: rke-platform03       # the busybox variant
    command: '^traceroute'
    stderr: |
      traceroute: invalid option -- 'N'
      BusyBox v1.35.0 (Debian 1:1.35.0-4+deb12u1+b1) multi-call binary.

      Usage: traceroute [-46Flnrv] [-f 1ST_TTL] [-m MAXTTL] [-q PROBES] [-p PORT]
    rc: 1
