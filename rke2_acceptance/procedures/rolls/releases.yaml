# What the suite knows about the releases of RKE2. Every row names its source.
# `.ci/refresh_releases.py` rewrites the list `releases` from upstream's tags. The rest is edited directly.

# Consecutive releases of one minor version, oldest first, and the etcd that they come with.
# After a minor version's end of life, its releases are `prime_only`: they have a tag, but only
# customers of Rancher Prime can download them. The suite never advises those.
releases:
  - {first: v1.30.0+rke2r1, last: v1.30.1+rke2r1, etcd: 3.5.9, source: &tags "scripts/version.sh at these tags of https://github.com/rancher/rke2"}
  - {first: v1.30.2+rke2r1, last: v1.30.6+rke2r1, etcd: 3.5.13, source: *tags}
  - {first: v1.30.7+rke2r1, last: v1.30.9+rke2r1, etcd: 3.5.16, source: *tags}
  - {first: v1.30.10+rke2r1, last: v1.30.10+rke2r1, etcd: 3.5.18, source: *tags}
  - {first: v1.30.11+rke2r1, last: v1.30.11+rke2r1, etcd: 3.5.19, source: *tags}
  - {first: v1.30.12+rke2r1, last: v1.30.14+rke2r2, etcd: 3.5.21, source: *tags}
  - {first: v1.30.14+rke2r3, last: v1.30.14+rke2r4, etcd: 3.5.21, prime_only: true, source: &prime "scripts/version.sh and .github/workflows/release.yml at the last of these tags of https://github.com/rancher/rke2"}
  - {first: v1.31.0+rke2r1, last: v1.31.2+rke2r1, etcd: 3.5.13, source: *tags}
  - {first: v1.31.3+rke2r1, last: v1.31.5+rke2r1, etcd: 3.5.16, source: *tags}
  - {first: v1.31.6+rke2r1, last: v1.31.6+rke2r1, etcd: 3.5.18, source: *tags}
  - {first: v1.31.7+rke2r1, last: v1.31.7+rke2r1, etcd: 3.5.19, source: *tags}
  - {first: v1.31.8+rke2r1, last: v1.31.14+rke2r1, etcd: 3.5.21, source: *tags}
  - {first: v1.31.14+rke2r2, last: v1.31.14+rke2r2, etcd: 3.5.21, prime_only: true, source: *prime}
  - {first: v1.32.0+rke2r1, last: v1.32.1+rke2r1, etcd: 3.5.16, source: *tags}
  - {first: v1.32.2+rke2r1, last: v1.32.2+rke2r1, etcd: 3.5.18, source: *tags}
  - {first: v1.32.3+rke2r1, last: v1.32.3+rke2r1, etcd: 3.5.19, source: *tags}
  - {first: v1.32.4+rke2r1, last: v1.32.10+rke2r1, etcd: 3.5.21, source: *tags}
  - {first: v1.32.11+rke2r1, last: v1.32.11+rke2r1, etcd: 3.5.25, source: *tags}
  - {first: v1.32.11+rke2r2, last: v1.32.13+rke2r1, etcd: 3.5.26, source: *tags}
  - {first: v1.32.13+rke2r2, last: v1.32.13+rke2r3, etcd: 3.5.26, prime_only: true, source: *prime}
  - {first: v1.33.0+rke2r1, last: v1.33.6+rke2r1, etcd: 3.5.21, source: *tags}
  - {first: v1.33.7+rke2r1, last: v1.33.7+rke2r1, etcd: 3.5.25, source: *tags}
  - {first: v1.33.7+rke2r2, last: v1.33.10+rke2r3, etcd: 3.5.26, source: *tags}
  - {first: v1.33.11+rke2r1, last: v1.33.12+rke2r2, etcd: 3.6.7, source: *tags}
  - {first: v1.33.13+rke2r1, last: v1.33.13+rke2r1, etcd: 3.6.12, source: *tags}
  - {first: v1.33.13+rke2r2, last: v1.33.13+rke2r2, etcd: 3.6.14, source: *tags}
  - {first: v1.33.13+rke2r3, last: v1.33.13+rke2r3, etcd: 3.6.14, prime_only: true, source: *prime}
  - {first: v1.34.1+rke2r1, last: v1.34.1+rke2r1, etcd: 3.6.4, source: *tags}
  - {first: v1.34.2+rke2r1, last: v1.34.2+rke2r1, etcd: 3.6.5, source: *tags}
  - {first: v1.34.3+rke2r1, last: v1.34.3+rke2r1, etcd: 3.6.6, source: *tags}
  - {first: v1.34.3+rke2r2, last: v1.34.8+rke2r2, etcd: 3.6.7, source: *tags}
  - {first: v1.34.9+rke2r1, last: v1.34.9+rke2r1, etcd: 3.6.12, source: *tags}
  - {first: v1.34.10+rke2r1, last: v1.34.13+rke2r1, etcd: 3.6.14, source: *tags}
  - {first: v1.35.0+rke2r1, last: v1.35.0+rke2r1, etcd: 3.6.6, source: *tags}
  - {first: v1.35.0+rke2r2, last: v1.35.5+rke2r2, etcd: 3.6.7, source: *tags}
  - {first: v1.35.6+rke2r1, last: v1.35.6+rke2r1, etcd: 3.6.12, source: *tags}
  - {first: v1.35.7+rke2r1, last: v1.35.11+rke2r1, etcd: 3.6.14, source: *tags}
  - {first: v1.35.12+rke2r1, last: v1.35.12+rke2r1, etcd: 3.6.17, source: *tags}
  - {first: v1.36.0+rke2r1, last: v1.36.1+rke2r2, etcd: 3.6.7, source: *tags}
  - {first: v1.36.2+rke2r1, last: v1.36.2+rke2r1, etcd: 3.6.12, source: *tags}
  - {first: v1.36.3+rke2r1, last: v1.36.7+rke2r1, etcd: 3.6.14, source: *tags}
  - {first: v1.36.8+rke2r1, last: v1.36.8+rke2r1, etcd: 3.6.17, source: *tags}
  - {first: v1.37.0+rke2r1, last: v1.37.3+rke2r1, etcd: 3.7.1, source: *tags}
  - {first: v1.37.4+rke2r1, last: v1.37.4+rke2r1, etcd: 3.7.4, source: *tags}

# The version that every member must run before the first one gets a new minor version of etcd.
etcd_upgrades:
  - {to: 3.6.0, requires: 3.5.26, source: "https://github.com/rancher/rke2/issues/9580"}
  - {to: 3.7.0, requires: 3.6.11, source: "https://etcd.io/docs/v3.7/upgrades/upgrade_3_7/"}

# Settings with which a node does not start from some release on. `flag` is a component's flag in
# that key, and `only_value` is a value that is refused if the key has no other.
removed_settings:
  - since: v1.30.0+rke2r1
    key: profile
    only_value: cis-1.23
    advice: set it to `cis`
    source: https://github.com/rancher/rke2/blob/v1.30.0+rke2r1/pkg/rke2/rke2.go
  - since: v1.33.0+rke2r1
    key: kube-apiserver-arg
    flag: cloud-provider
    advice: remove that flag
    source: https://github.com/kubernetes/kops/issues/17267
  - since: v1.33.0+rke2r1
    key: kube-apiserver-arg
    flag: cloud-config
    advice: remove that flag
    source: https://github.com/kubernetes/kops/issues/17267
  - since: v1.35.0+rke2r1
    key: kubelet-arg
    flag: pod-infra-container-image
    advice: remove that flag, and set `pause-image` if you need another image
    source: https://github.com/kubernetes/kubernetes/pull/133779
  - since: v1.37.0+rke2r1
    key: ingress-controller
    only_value: ingress-nginx
    advice: >-
      set it to `traefik`, to `[traefik, ingress-nginx]` while you migrate
      (https://docs.rke2.io/reference/ingress_migration), or to `none` if you use neither
    source: https://github.com/rancher/rke2/pull/11156

# Workloads that RKE2 itself uninstalls, with a row for each minor version in which that began.
retired_workloads:
  - since: v1.30.9+rke2r1
    workload: &webhook Deployment kube-system/rke2-snapshot-validation-webhook
    source: &charts charts/chart_versions.yaml at this tag of https://github.com/rancher/rke2
  - {since: v1.31.5+rke2r1, workload: *webhook, source: *charts}
  - {since: v1.32.1+rke2r1, workload: *webhook, source: *charts}

# The releases whose chart rke2-snapshot-controller-crd lacks v1alpha1 of the group snapshot CRDs,
# which its version 3.0.601 has stored. Those are its versions 4.0.002, and 4.2.002 and later. A row
# ends with `last`, or else with its minor version, and the final row has no end. A path takes
# `previous` as a step for etcd in place of the row's releases. From `retries_since` on, the chart's
# failure policy is `retry`. Before that, the failed chart is uninstalled with its CRDs.
without_group_snapshot_alpha:
  - {first: v1.30.9+rke2r1, last: v1.30.14+rke2r1, source: &crds "charts/chart_versions.yaml and charts/build-chart.sh at these tags of https://github.com/rancher/rke2, and the chart's archives in https://github.com/rancher/rke2-charts"}
  - {first: v1.31.5+rke2r1, last: v1.31.10+rke2r1, source: *crds}
  - {first: v1.32.1+rke2r1, last: v1.32.6+rke2r1, source: *crds}
  - {first: v1.32.13+rke2r2, source: *crds}
  - {first: v1.33.0+rke2r1, last: v1.33.2+rke2r1, source: *crds}
  - {first: v1.33.10+rke2r1, previous: v1.33.9+rke2r1, retries_since: v1.33.13+rke2r2, source: *crds}
  - {first: v1.34.6+rke2r1, retries_since: v1.34.10+rke2r1, source: *crds}
  - {first: v1.35.3+rke2r1, retries_since: v1.35.7+rke2r1, source: *crds}
  - {first: v1.36.0+rke2r1, retries_since: v1.36.3+rke2r1, source: *crds}

# From this release on, the kubelet does not start on cgroup v1 unless it is told to.
cgroup_v1_refused:
  since: v1.35.0+rke2r1
  source: https://github.com/kubernetes/minikube/issues/22315
