"""Custom checks with the values that release 0.1 returned on the lab; test_releases.py runs it."""

from dataclasses import replace

from fixtures.judge.workers import joined


def test_argocd(argocd, argocd_cli, argocd_manifest):
    application = argocd.application()
    assert (application.sync, application.health) == ("Synced", "Healthy")
    assert application.compared == (application.repo, "kubernetes/platform", "main")
    assert (application.sources, application.history, application.conditions) == (1, 1, ())
    assert (application.prune, application.self_heal) == (True, True)
    assert application.operation.revision == application.revision != ""
    assert (argocd.namespace().name, argocd.namespace().phase) == ("platform", "Active")
    assert argocd_cli.repositories().connections[0].state == "Successful"
    assert argocd_manifest.pinned().path.endswith("/install.yaml")


def test_cilium(cilium_endpoints, cilium_lan, cilium_status):
    network = cilium_endpoints.network()
    for pod in (network.endpoints[0], network.pods[0]):
        assert (pod.namespace, pod.name) == ("argocd", "argocd-application-controller-0")
    name, health = cilium_lan.between().agents[0]
    assert name == health.local == "rke-cp01"
    assert health.of("rke-cp02").failed == ()
    status = cilium_status.told()
    assert (status.troubles, status.uncollected, status.of("cilium").ready) == ((), 0, 6)


def test_servers(encryption, keepalived, token_file, provisioning):
    first = encryption.everywhere().statuses[0]
    assert (first.node, first.status.active.type) == ("rke-cp01", "AES-CBC")
    config = keepalived.configuration().settings[0].config
    assert (config.scripts[0].user, config.user_of(config.scripts[0])) == ("", "root")
    assert config.scripts[0].command == "/etc/keepalived/check_rke2_api.sh"
    assert (token_file.seen().size.bytes, token_file.seen().size.newlines) == (33, 1)
    bastion = provisioning.seen()
    assert bastion.kubeconfig.where == "wetopi-ops01:~/secrets/rke2-admin-kubeconfig"
    assert bastion.kubeconfig.found.authority == bastion.kubeconfig.original.authority
    assert (bastion.leftovers[0].host, bastion.rendered.mode) == ("rke-cp01", "600")


def test_ceph(rulesets, storage_classes, tofu):
    assert rulesets.of_gateway().chain("inet", "wetopi_filter", "forward").kind == "filter"
    assert ("pool", "kubernetes") in storage_classes.seen().parameters
    assert tofu.saved().drift[0].actions == ("update",)


def test_pods_are_complete(pods):
    assert all(pod.containers for pod in pods.everywhere().pods)


def test_joined_needs_no_cluster(nodes, cluster):
    worker, other = cluster.workers[:2]
    assert joined(nodes.one(worker), worker) == ()
    assert joined(nodes.one(worker), replace(worker, address=other.address))
