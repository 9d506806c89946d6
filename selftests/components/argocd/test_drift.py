"""Tests of which object the drift drill edits, and when it counts as healed (G.9)."""

from contextlib import nullcontext

import pytest

from rke2_acceptance.cluster.queries.json_models import convert_json
from rke2_acceptance.cluster.queries.kube.argocd import ManagedResource
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.argocd.drift import (
    SelfHealTracker,
    get_deferral_reason,
)
from rke2_acceptance.components.argocd.drift_edit import ConfigMap, ConfigMapEdit
from rke2_acceptance.components.argocd.drift_target import (
    get_uneditable_reason,
)
from selftests.components.argocd.test_application import (
    CLOCK,
    CLUSTER,
    ERROR,
    LAST_SYNC,
    PERMANENT_PROBLEMS,
    SYNC,
    TRANSIENT_PROBLEMS,
    application,
    at,
)


def config_map(data=None, immutable=False, **metadata):
    defaults = {"namespace": "platform", "name": "drift-check", "uid": "u", "resourceVersion": "7"}
    item = {"kind": "ConfigMap", "metadata": defaults | {"labels": {"a": "b"}} | metadata}
    data = {"region": "gra"} if data is None else data
    return convert_json(item | {"data": data, "immutable": immutable}, ConfigMap)


ROW = {"version": "v1", "kind": "ConfigMap", "namespace": "platform", "name": "drift-check"}
OTHERS = ({"namespace": "default"}, {"name": "drift-check2"}, {"kind": "Secret"}, {"group": "apps"})
EDITED, RESTORED = config_map({"region": "gra\n"}), config_map(resourceVersion="9")
AUTOMATED = {"initiatedBy": {"automated": True}}
HEALING = SYNC | {"startedAt": at(5), "finishedAt": at(5), "operation": AUTOMATED}
UNCHANGED = {"resources": [ROW | {"message": "configmap/drift-check unchanged"}]}
HEALING["syncResult"] = {"resources": [ROW]}


def managing(last=SYNC, sync="Synced", **row):
    rows = [ROW | {"status": "Synced"}] * bool(row) + [ROW | {"status": sync} | row]
    return application({LAST_SYNC: last, "status.sync.status": sync, "status.resources": rows})


def healed(**changes):
    return managing(HEALING | changes)


BEFORE, OUT_OF_SYNC = managing(), managing(sync="OutOfSync")


def make_tracker(before=BEFORE, name="drift-check"):
    return SelfHealTracker(
        before, config_map(), convert_json(ROW | {"name": name}, ManagedResource)
    )


@pytest.mark.parametrize(
    ("first", "second", "proved"),
    [
        (OUT_OF_SYNC, healed(), True),
        # A full sync counts, unless it found the object unchanged.
        (BEFORE, healed(), True),
        (managing(sync="OutOfSync", name="other"), healed(syncResult=UNCHANGED), False),
        # A self-heal that lists the object has detected it. Without a result, its request counts.
        (
            BEFORE,
            healed(operation=AUTOMATED | {"sync": {"resources": [ROW | {"namespace": ""}]}}),
            True,
        ),
        (BEFORE, healed(operation=AUTOMATED | {"sync": {"resources": [ROW]}}, syncResult={}), True),
    ],
)
def test_healed_drift_passes_only_if_this_object_was_seen_to_drift(first, second, proved):
    tracker = make_tracker()
    assert tracker.check_healed(first, EDITED)
    assert tracker.check_healed(second, RESTORED) == ()
    with nullcontext() if proved else pytest.raises(InconclusiveError, match="never seen"):
        tracker.require_drift_detected()


@pytest.mark.parametrize(
    ("app", "item", "message"),
    [
        (OUT_OF_SYNC, EDITED, "still differs"),
        (OUT_OF_SYNC, RESTORED, "is `OutOfSync`"),
        (BEFORE, EDITED, "drift was not seen"),
        (healed(), None, "is gone"),
        (healed(), EDITED, "still differs"),
        (healed(), config_map(labels={}), "still differs"),
        (healed(), config_map(uid="v"), "is a different object now"),
        (BEFORE, config_map(), "no sync operation has started"),
        (None, config_map(), "root is gone"),
        (managing(...), RESTORED, "no sync operation has healed"),
        (healed(startedAt=None), RESTORED, "no sync operation has healed"),
        (healed(operation={}), RESTORED, "started manually"),
        (healed(syncResult={}), RESTORED, "does not include"),
        (healed(phase="Running"), RESTORED, "is `Running`"),
        (healed(phase="Failed"), RESTORED, "is `Failed`"),
        (healed(finishedAt=None), RESTORED, "is `Succeeded`"),
        *(
            (healed(syncResult={"resources": [ROW | changes]}), RESTORED, "does not include")
            for changes in OTHERS
        ),
    ],
)
def test_drift_that_no_automated_sync_healed_fails(app, item, message):
    assert message in "; ".join(make_tracker().check_healed(app, item))


@pytest.mark.parametrize(
    ("before", "newer"),
    [
        (managing(...), True),
        (BEFORE, True),
        # This is a different sync that started in the same second.
        (healed(syncResult={}, operation={}), True),
        (healed(startedAt=None), True),
        (healed(), False),
        # This sync was running when the edit was made, and finished later.
        (healed(phase="Running", finishedAt=None), False),
        (healed(phase="Running", finishedAt=None, syncResult={}), False),
        (healed(startedAt=at(6)), False),
    ],
)
def test_only_a_sync_after_the_edit_counts(before, newer):
    assert (make_tracker(before).check_healed(healed(), RESTORED) == ()) is newer


def test_the_drill_is_deferred_only_for_a_healthy_empty_application():
    assert "0 resources" in get_deferral_reason(application(), CLUSTER, CLOCK)
    assert get_deferral_reason(BEFORE, CLUSTER, Unknown("silent")) == ""
    for changes in (*TRANSIENT_PROBLEMS, *PERMANENT_PROBLEMS, ERROR):
        with pytest.raises(InconclusiveError):
            get_deferral_reason(application(changes), CLUSTER, CLOCK)


def test_a_key_that_a_controller_added_is_not_edited():
    applied = {"kubectl.kubernetes.io/last-applied-configuration": '{"data": {"region": "gra"}}'}
    assert (
        ConfigMapEdit.from_config_map(
            config_map({"ca.crt": "x", "region": "gra"}, annotations=applied)
        ).entry
        == "region"
    )
    assert get_uneditable_reason(config_map({"ca.crt": "x"}, annotations=applied)) == "has no data"


def owning(manager, *keys):
    fields = {"f:data": {f"f:{key}": {} for key in keys}} if keys else {"f:metadata": {}}
    return {"manager": manager, "fieldsV1": fields}


@pytest.mark.parametrize(
    ("managers", "keys"),
    [
        ([owning("argocd-controller", "region"), owning("injector", "ca.crt")], ["region"]),
        ([owning("argocd-controller"), owning("injector", "ca.crt", "region")], []),
        # An earlier drill had to revert its edit.
        ([owning("argocd-controller"), owning("OpenAPI-Generator", "region")], ["region"]),
        ([owning("helm", "ca.crt", "region")], ["ca.crt", "region"]),
    ],
)
def test_the_keys_from_git_are_those_that_argo_cd_owns(managers, keys):
    item = config_map({"ca.crt": "x", "region": "gra"}, managedFields=managers)
    assert list(item.data_from_git) == keys


def test_a_heal_may_replace_the_config_map_itself():
    tracker = make_tracker()
    result = {"resources": [ROW | {"message": "configmap/drift-check replaced"}]}
    assert tracker.check_healed(healed(syncResult=result), config_map(uid="v")) == ()
    assert not tracker.side_effects


def test_the_drift_is_mentioned_once():
    findings = make_tracker().check_healed(OUT_OF_SYNC, EDITED)
    assert len(findings) == 3
    assert " ".join(findings).count("drift was seen") == 1


def test_which_config_map_can_be_edited():
    assert get_uneditable_reason(config_map()) == ""
    assert "does not exist" in get_uneditable_reason(None)
    assert get_uneditable_reason(config_map({})) == "has no data"
    assert get_uneditable_reason(config_map(immutable=True)) == "is immutable"
