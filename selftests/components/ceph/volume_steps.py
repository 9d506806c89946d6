"""The steps of a volume's life, with the arguments that their gates in tests/ pass."""

MARKER = "/mnt/data/marker.txt"


def get_limits(lifecycle):
    return lifecycle._sandbox.cluster.limits


def provision_claim(lifecycle):
    name, within = "ceph-rbd-test", get_limits(lifecycle).pvc_bound
    return lifecycle.provision(claim_name=name, size="1Gi", pod_name=name, within=within)


def write_marker(lifecycle):
    command = f'printf "%s" "$1" > {MARKER} && sync && cat {MARKER}'
    return lifecycle.write_marker(command=command, ready_within=get_limits(lifecycle).pod_ready)


def read_marker_again(lifecycle):
    return lifecycle.recreate_pod_and_read(
        pod_name="ceph-rbd-test-again", path=MARKER, ready_within=get_limits(lifecycle).pod_ready
    )


def delete_claim(lifecycle):
    return lifecycle.delete_claim(within=get_limits(lifecycle).trial_removal)
