name: iptables masquerades every node, also towards Ceph; the rules use a map
expect: {F0.apply: ATTESTED, F1.a: ATTESTED, F1.b: ATTESTED, F1.nat: FAIL}
phase: f
replies:
  - host: wetopi-natgw01
    command: 'nft -j list ruleset'
    stdout: |
      {"nftables": [
      {"metainfo": {"version": "1.0.6", "release_name": "Lester Gooch #5", "json_schema_version": 1}},
      {"chain": {"family": "inet", "table": "wetopi_filter", "name": "out", "handle": 1}},
      {"chain": {"family": "inet", "table": "wetopi_filter", "name": "back", "handle": 2}},
      {"chain": {"family": "inet", "table": "wetopi_filter", "name": "forward", "handle": 5, "type": "filter", "hook": "forward", "prio": 0, "policy": "drop"}},
      {"map": {"family": "inet", "table": "wetopi_filter", "name": "ways", "type": "ifname", "handle": 3, "map": "verdict", "elem": [["eth0", {"jump": {"target": "out"}}], ["eth2", {"jump": {"target": "back"}}]]}},
      {"rule": {"family": "inet", "table": "wetopi_filter", "chain": "out", "handle": 4, "expr": [{"match": {"op": "==", "left": {"payload": {"protocol": "ip", "field": "saddr"}}, "right": {"prefix": {"addr": "10.72.0.0", "len": 23}}}}, {"match": {"op": "==", "left": {"payload": {"protocol": "ip", "field": "daddr"}}, "right": {"prefix": {"addr": "192.168.96.0", "len": 20}}}}, {"accept": null}]}},
      {"rule": {"family": "inet", "table": "wetopi_filter", "chain": "back", "handle": 4, "expr": [{"match": {"op": "==", "left": {"payload": {"protocol": "ip", "field": "saddr"}}, "right": {"prefix": {"addr": "192.168.96.0", "len": 20}}}}, {"match": {"op": "==", "left": {"payload": {"protocol": "ip", "field": "daddr"}}, "right": {"prefix": {"addr": "10.72.0.0", "len": 23}}}}, {"accept": null}]}},
      {"rule": {"family": "inet", "table": "wetopi_filter", "chain": "forward", "handle": 4, "expr": [{"vmap": {"key": {"ct": {"key": "state"}}, "data": {"set": [["invalid", {"drop": null}], ["established", {"accept": null}], ["related", {"accept": null}]]}}}]}},
      {"rule": {"family": "inet", "table": "wetopi_filter", "chain": "forward", "handle": 4, "expr": [{"vmap": {"key": {"meta": {"key": "iifname"}}, "data": "@ways"}}]}},
      {"chain": {"family": "ip", "table": "nat", "name": "POSTROUTING", "handle": 1, "type": "nat", "hook": "postrouting", "prio": 100, "policy": "accept"}},
      {"rule": {"family": "ip", "table": "nat", "chain": "POSTROUTING", "handle": 4, "expr": [{"match": {"op": "==", "left": {"meta": {"key": "oifname"}}, "right": "eth1"}}, {"counter": {"packets": 0, "bytes": 0}}, {"xt": {"type": "target", "name": "MASQUERADE"}}]}},
      {"rule": {"family": "ip", "table": "nat", "chain": "POSTROUTING", "handle": 4, "expr": [{"match": {"op": "==", "left": {"payload": {"protocol": "ip", "field": "saddr"}}, "right": {"prefix": {"addr": "10.72.0.0", "len": 23}}}}, {"xt": {"type": "match", "name": "comment"}}, {"counter": {"packets": 0, "bytes": 0}}, {"xt": {"type": "target", "name": "MASQUERADE"}}]}}
      ]}
