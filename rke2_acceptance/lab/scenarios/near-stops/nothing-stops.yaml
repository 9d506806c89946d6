name: a healthy cluster that comes close to the stops of several gates
phase: g
expect:
  B.7: PASS
  C.6: PASS
  C.8: PASS
  D2.coredns: PASS
  D2.operator: PASS
  F1.trace: PASS
faults:
  # B.7: a second VIP that belongs to no host.
  - file-on-host:
      host: rke-cp03
      path: /etc/keepalived/keepalived.conf
      text: |
        global_defs {
          script_user root
          enable_script_security
        }
        vrrp_script check_rke2_api {
          script /etc/keepalived/check_rke2_api.sh
          interval 2
          fall 3
          rise 2
        }
        vrrp_instance VI_1 {
          state BACKUP
          interface eth0
          virtual_router_id 51
          priority 50
          advert_int 1
          unicast_src_ip 10.72.0.23
          unicast_peer {
            10.72.0.21
            10.72.0.22
          }
          virtual_ipaddress {
            10.72.0.20/23
            10.72.0.30/23
          }
          track_script {
            check_rke2_api
          }
        }
objects:
  # C.8: an add-on that tolerates every taint runs on a server.
  - {kind: Namespace, name: kyverno, merge: {status: {phase: Active}}}
  - kind: Pod
    namespace: kyverno
    name: kyverno-5c667664cf-x7k2p
    merge:
      metadata:
        ownerReferences:
          - {apiVersion: apps/v1, kind: ReplicaSet, name: kyverno-5c667664cf, uid: "1", controller: true}
      spec:
        nodeName: rke-cp03
        hostNetwork: true
        containers: [{name: main, image: busybox}]
        tolerations: [{operator: Exists}]
      status:
        phase: Running
        conditions: [{type: Ready, status: "True"}]
        containerStatuses: [{name: main, ready: true, restartCount: 0, state: {running: {}}}]
  # D2.coredns: it crashed once, and has run for a minute since.
  - kind: Pod
    namespace: kube-system
    labels: {k8s-app: kube-dns}
    on: rke-cp01
    merge:
      status:
        containerStatuses:
          - name: coredns
            image: rancher/hardened-coredns
            imageID: ""
            ready: true
            restartCount: 1
            state: {running: {startedAt: now-60s}}
            lastState: {terminated: {exitCode: 1, reason: Error, finishedAt: now-61s}}
triggers:
  # D2.operator: Cilium's operator loses its lease while C.6 has stopped a server, and exits.
  - when: start rke2-server
    objects:
      - kind: Pod
        namespace: kube-system
        labels: {io.cilium/app: operator}
        merge:
          status:
            containerStatuses:
              - name: cilium-operator
                image: quay.io/cilium/operator-generic:v1.20.1
                imageID: ""
                ready: true
                restartCount: 1
                state: {running: {startedAt: now+0s}}
                lastState: {terminated: {exitCode: 1, reason: Error, finishedAt: now-1s}}
replies:
  # F1.trace: the monitor's firewall drops UDP, and its ports are open.
  - host: rke-*
    command: "^traceroute "
    stdout: |
      traceroute to 192.168.96.10 (192.168.96.10), 4 hops max, 60 byte packets
       1  10.72.0.2  0.412 ms  0.380 ms  0.371 ms
       2  * * *
       3  * * *
       4  * * *
