# Another team has built this cluster from the same runbook and handbook. It agrees with both, and
# differs from the default lab where they say nothing. It already runs, and Ceph is its next step.
# If a gate stops it, change the gate, unless this file contradicts the runbook or the handbook.
name: the runbook's site as another team would have built it, before Ceph
phase: g
healthy: true
postpone_ceph: true
faults:
  # Ansible's variables refer to each other, and the chart's values name three monitors.
  - reviewed-file:
      path: ansible/inventories/prod/group_vars/all.yml
      text: |
        ---
        rke2_api_vip: "10.72.0.20"
        rke2_supervisor_port: 9345
        rke2_server_url: "https://{{ rke2_api_vip }}:{{ rke2_supervisor_port }}"
        rke2_cluster_cidr: "10.64.0.0/14"
        rke2_service_cidr: "10.68.0.0/16"
        rke2_tls_san: [10.72.0.21, 10.72.0.22, 10.72.0.23, "{{ rke2_api_vip }}"]
        natgw_ceph_routing_enabled: true
        natgw_ceph_address: 192.168.96.31  # Allocated by the storage team.
  - reviewed-file:
      path: kubernetes/ceph-csi/values.yaml
      text: |
        ---
        csiConfig:
          - clusterID: "6c4f1d3e-8a07-4b5c-9d21-0f5e7a9b3c64"
            monitors: ["192.168.98.10:3300", "192.168.97.10:3300", "192.168.96.10:3300"]
        logLevel: 0
        provisioner:
          replicaCount: 2
        # The Secret and the StorageClass are created separately. These are the chart's defaults.
        secret:
          create: false
          userID: <plaintext ID>
          userKey: <Ceph auth key corresponding to ID above>
        storageClass:
          create: false
  - reviewed-file:
      path: kubernetes/ceph-csi/storageclass.yaml
      text: |
        ---
        apiVersion: storage.k8s.io/v1
        kind: StorageClass
        metadata:
          name: ceph-rbd
          annotations: {storageclass.kubernetes.io/is-default-class: "true"}
        provisioner: rbd.csi.ceph.com
        allowVolumeExpansion: true
        mountOptions: [discard]
        parameters:
          clusterID: "6c4f1d3e-8a07-4b5c-9d21-0f5e7a9b3c64"
          pool: kubernetes
          imageFeatures: layering,exclusive-lock,object-map,fast-diff,deep-flatten
          mapOptions: ms_mode=prefer-crc
          csi.storage.k8s.io/fstype: ext4
          csi.storage.k8s.io/provisioner-secret-name: csi-rbd-secret
          csi.storage.k8s.io/provisioner-secret-namespace: kube-system
          csi.storage.k8s.io/controller-expand-secret-name: csi-rbd-secret
          csi.storage.k8s.io/controller-expand-secret-namespace: kube-system
          csi.storage.k8s.io/node-stage-secret-name: csi-rbd-secret
          csi.storage.k8s.io/node-stage-secret-namespace: kube-system
  # The CSI playbook runs on the bastion, so nobody has pulled its settings on the workstation.
  - checkout-behind: {where: workstation, lacks: csi}

  # The hosts have another locale and fewer tools, and RKE2's data is on a disk of its own.
  - speaks-spanish
  - login-prints: {host: wetopi-ops01, text: This is a production host.}
  - tool-missing: {host: rke-cp01, tool: nc}
  - tool-missing: {host: rke-platform01, tool: nc}
  - tool-missing: {host: rke-platform01, tool: traceroute}
  - tool-missing: {host: wetopi-natgw01, tool: arping}
  - mount-on-host: {host: rke-cp01, path: /var/lib/rancher, options: "rw,noatime"}
  - mount-on-host: {host: rke-cp02, path: /var/lib/rancher, options: "rw,noatime"}
  - mount-on-host: {host: rke-cp03, path: /var/lib/rancher, options: "rw,noatime"}

  # keepalived has its default script user and script security, a password and an included file.
  - file-on-servers:
      path: /etc/keepalived/keepalived.conf
      mode: "0640"
      text: |
        ! Ansible managed
        global_defs {
          vrrp_garp_master_refresh 60
        }
        include /etc/keepalived/conf.d/*.conf
  - file-on-servers:
      path: /etc/keepalived/conf.d/rke2.conf
      mode: "0640"
      text: |
        vrrp_script chk_api {
          script /etc/keepalived/check_rke2_api.sh
          interval 2
          timeout 2
          rise 2
          fall 3
          init_fail
        }
        vrrp_instance RKE2_API {
          state $vrrp_state
          interface eth0
          virtual_router_id 51
          priority $vrrp_priority
          advert_int 1
          authentication {
            auth_type PASS
            auth_pass lab-only
          }
          unicast_peer {
            $vrrp_peers
          }
          virtual_ipaddress {
            10.72.0.20/23 dev eth0
          }
          track_script {
            chk_api
          }
        }
  - file-on-servers:
      path: /etc/keepalived/check_rke2_api.sh
      mode: "0700"
      text: |
        #!/usr/bin/env bash
        set -euo pipefail
        tls_dir=/var/lib/rancher/rke2/server/tls
        client="${tls_dir}/client-kube-apiserver"
        host=127.0.0.1
        api_port=6443
        supervisor_port=9345
        curl --silent --fail --output /dev/null --cacert "${tls_dir}/server-ca.crt" \
          --cert "${client}.crt" --key "${client}.key" "https://${host}:${api_port}/readyz"
        timeout 1 bash -c "echo > /dev/tcp/${host}/${supervisor_port}"

  # RKE2 has the token as it was generated, and further settings in a drop-in file.
  - config-short-token
  - config-on-servers:
      text: |
        etcd-expose-metrics: true
        etcd-snapshot-retention: 28
        etcd-snapshot-schedule-cron: "0 */6 * * *"
        kubelet-arg: ["system-reserved=cpu=250m,memory=512Mi"]

  # Cilium has no Hubble UI, and Envoy runs inside the agent.
  - workload-absent: hubble-ui
  - workload-absent: cilium-envoy

  # The cluster has monitoring and its first applications. Nobody has logged in to Argo CD today.
  - gitops-child-application
  - gitops-drift-check
  - gitops-login-expired
  - daemonset-pod-on-cp: rke-cp01
  - emptydir-pod: {node: rke-platform01, name: grafana, namespace: monitoring}
  - emptydir-pod: {node: rke-platform02, name: portal, namespace: platform}
  - cluster-age: {days: 45}

  # Others manage Ceph, whose monitors are in three racks. The driver logs only errors.
  - no-rbd-host
  - ceph-monitors: [192.168.96.10, 192.168.97.10, 192.168.98.10]
  - csi-silent

  # The gateway has two addresses, and its rules use sets, counters and SNAT.
  - gateway-second-address
  - strangers-filtered
  - tofu-plan-guest-agent
  - gateway-ruleset:
      objects: |
        - table: {family: inet, name: wetopi_filter}
        - set: {<<: &filter {family: inet, table: wetopi_filter}, name: lan_net, type: ipv4_addr,
                flags: [interval], elem: [&lan {prefix: {addr: 10.72.0.0, len: 23}}]}
        - set: {<<: *filter, name: ceph_net, type: ipv4_addr,
                flags: [interval], elem: [{prefix: {addr: 192.168.96.0, len: 20}}]}
        - chain: {<<: *filter, name: forward, type: filter, hook: forward, prio: 0, policy: drop}
        - rule:
            <<: &forward {<<: *filter, chain: forward}
            expr:
              - vmap:
                  key: {ct: {key: state}}
                  data: {set: [[invalid, {drop: null}], [established, {accept: null}], [related, {accept: null}]]}
        - rule:
            <<: *forward
            expr:
              - match: {op: "==", left: &saddr {payload: {protocol: ip, field: saddr}}, right: "@lan_net"}
              - &wan {match: {op: "==", left: {meta: {key: oifname}}, right: eth1}}
              - accept: null
        - rule:
            <<: *forward
            comment: nodes to Ceph
            expr:
              - match: {op: "==", left: {meta: {key: iif}}, right: eth0}
              - match: {op: "==", left: *saddr, right: "@lan_net"}
              - match: {op: "==", left: &daddr {payload: {protocol: ip, field: daddr}}, right: "@ceph_net"}
              - &counter {counter: {packets: 12, bytes: 720}}
              - accept: null
        - rule:
            <<: *forward
            comment: Ceph to nodes
            expr:
              - match: {op: "==", left: *saddr, right: "@ceph_net"}
              - match: {op: "==", left: *daddr, right: "@lan_net"}
              - *counter
              - accept: null
        - rule: {<<: *forward, expr: [{limit: {rate: 5, burst: 5, per: minute}}, {log: {prefix: "dropped: "}}]}
        - rule: {<<: *forward, expr: [*counter, {drop: null}]}
        - table: {family: ip, name: wetopi_nat}
        - chain: {<<: &nat {family: ip, table: wetopi_nat}, name: egress, type: nat, hook: postrouting,
                  prio: 100, policy: accept}
        - rule:
            <<: *nat
            chain: egress
            expr: [*wan, {match: {op: "==", left: *saddr, right: *lan}}, {snat: {addr: 203.0.113.31}}]
objects:
  - {kind: Node, labels: {}, merge: {metadata: {labels: {topology.kubernetes.io/region: gra}}}}
  - kind: Node
    labels: {wetopi.io/role: platform}
    merge: {metadata: {labels: {node-role.kubernetes.io/worker: ""}}}
  - kind: Namespace
    name: default
    merge: {metadata: {labels: {pod-security.kubernetes.io/enforce: baseline, pod-security.kubernetes.io/warn: restricted}}}
  - kind: PodDisruptionBudget
    namespace: monitoring
    name: grafana
    merge:
      metadata: {generation: 1}
      spec: {maxUnavailable: 1, selector: {matchLabels: {app: grafana}}}
      status: {currentHealthy: 1, desiredHealthy: 0, disruptionsAllowed: 1, expectedPods: 1, observedGeneration: 1}

  # Cilium takes each node's pod range from Kubernetes, and exports metrics.
  - kind: ConfigMap
    namespace: kube-system
    name: cilium-config
    merge:
      data:
        ipam: kubernetes
        cluster-pool-ipv4-cidr: null
        cluster-pool-ipv4-mask-size: null
        external-envoy-proxy: "false"
        enable-policy: default
        tunnel-port: "8472"
        prometheus-serve-addr: ":9962"
        hubble-metrics: dns drop tcp flow

  # These entries select by label, so that they change nothing until the CSI driver is installed.
  - kind: StorageClass
    labels: {}
    merge:
      metadata: {annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
      mountOptions: [discard]
      parameters:
        imageFeatures: layering,exclusive-lock,object-map,fast-diff,deep-flatten
        mapOptions: ms_mode=prefer-crc
        csi.storage.k8s.io/fstype: ext4
  - kind: Deployment
    namespace: kube-system
    labels: &provisioner {app: ceph-csi-rbd, component: provisioner}
    merge: &two_replicas {spec: {replicas: 2}, status: {replicas: 2, readyReplicas: 2, availableReplicas: 2}}
  - {kind: ReplicaSet, namespace: kube-system, labels: *provisioner, merge: *two_replicas}
  - {kind: Pod, namespace: kube-system, labels: *provisioner, on: rke-platform03, delete: true}

  # The team has deleted the initial password, as Argo CD advises, and has added a Helm repository.
  - {kind: Secret, namespace: argocd, name: argocd-initial-admin-secret, delete: true}
  - kind: Secret
    namespace: argocd
    name: repo-charts
    merge:
      metadata: {creationTimestamp: now-30d, labels: {argocd.argoproj.io/secret-type: repository}}
      type: Opaque
      data: {type: aGVsbQ==, url: aHR0cHM6Ly9jaGFydHMuZXhhbXBsZS5jb20=}
  - kind: Application
    namespace: argocd
    name: root
    merge:
      metadata: {finalizers: [resources-finalizer.argocd.argoproj.io]}
      spec:
        destination: {name: in-cluster, server: null}
        revisionHistoryLimit: 5
        source: {directory: {recurse: true}}
        syncPolicy:
          automated: {enabled: true, allowEmpty: true}
          retry: {limit: 3}
          syncOptions: [ServerSideApply=true, CreateNamespace=true, PruneLast=true]
