"""H33 warns if the other nodes have no room for the pods of a node that fails."""

import pytest

from rke2_acceptance.cluster.queries.requests import KubeGet
from selftests.operations.health.cluster_changes import WORKER, pod, put

# Only the enlarged worker can run this, although the cluster as a whole has enough CPU.
LARGE = {"containers": [{"name": "app", "image": "app", "resources": {"requests": {"cpu": "500"}}}]}
LARGE_WORKER = put("Node", WORKER, status={"allocatable": {"cpu": "600"}})


@pytest.mark.thorough
def test_a_pod_that_fits_on_no_other_node_is_reported_after_a_prefetch(lab):
    result = lab.run("H33", LARGE_WORKER, pod("shop/web", spec=LARGE), batch=True)
    assert result.levels == {"H33.overcommit cpu": "WARN"}
    assert f"the other nodes have too little cpu for the pods of {WORKER}" in result.text
    assert {request for request in lab.requests if isinstance(request, KubeGet)} <= lab.batched
