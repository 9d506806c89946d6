"""When a run of phase F2 is killed at any step, its volume is removed and no other is."""

import json

import pytest

from rke2_acceptance.components.ceph.csi.volumes import CLAIM_STEP
from rke2_acceptance.lab.api.objects import build_namespace
from rke2_acceptance.lab.model.phase import Phase
from selftests.drills.killed import lab_and_runners
from selftests.drills.runners import Kill

pytestmark = pytest.mark.thorough

GATES = ("F2.bound", "F2.b", "F2.c", "F2.d", "F2.e")
SELECTED = f"--gate={','.join(GATES)}"
SUITE_PREFIX, TENANT = "rke2-acceptance", "customers"
KINDS = ("Namespace", "PersistentVolume", "PersistentVolumeClaim", "Pod")
TENANT_KINDS = {"PersistentVolume", "PersistentVolumeClaim", "Namespace"}


def start_lab(directory, **limits):
    return lab_and_runners(directory, phase=Phase.F, nodes=6, **limits)


def populate(lab):
    """Create another tenant's claim, with its volume and image."""

    def put():
        world = lab.world
        world.objects.put(build_namespace(world.seed, TENANT, world.now()))
        metadata = {"name": "data", "namespace": TENANT, "uid": world.seed.derive_uuid("theirs")}
        spec = {"accessModes": ["ReadWriteOnce"], "storageClassName": "ceph-rbd"}
        claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata}
        world.objects.put({**claim, "spec": spec, "status": {"phase": "Pending"}})

    lab.inside(put)
    assert lab.eventually(lambda: sorted(TENANT_KINDS - find_kinds(lab, TENANT))) == []


def objects(lab):
    for kind in KINDS:
        yield from lab.world.objects.iterate(kind)


def find_kinds(lab, namespace):
    """Return the kinds of objects that mention the namespace. Call this in `lab.inside`."""
    return {item["kind"] for item in objects(lab) if namespace in json.dumps(item)}


def read_kinds(lab, namespace):
    return lab.inside(lambda: find_kinds(lab, namespace))


def count_images(lab):
    """Return the number of RBD images, including those in the trash."""
    storage = lab.world.storage
    return lab.inside(lambda: len(storage.images) + len(storage.trash))


def assert_cleaned_up(lab, before):
    """Assert that the suite's objects are gone and the other tenant's remain."""
    assert read_kinds(lab, SUITE_PREFIX) == set()
    assert read_kinds(lab, TENANT) == TENANT_KINDS
    assert count_images(lab) == before


def list_steps(runners):
    """Return the gate, number and title of each step of a healthy run."""
    result = runners.run(SELECTED)
    assert result.status == 0, result.text
    run = f"-{runners.last_run.lower()}"
    return [
        (gate, number, title.replace(run, ""))
        for gate in GATES
        for number, title in enumerate(runners.titles(gate), start=1)
    ]


@pytest.mark.extended
def test_after_sigkill_the_next_run_removes_what_is_left_and_only_that(tmp_path):
    with start_lab(tmp_path) as (lab, runners):
        populate(lab)
        before = count_images(lab)
        steps = list_steps(runners)
        assert len(steps) > 17
        reported = 0
        for gate, step, title in steps:
            result = runners.run(SELECTED, kill=Kill(gate, step))
            assert result.status == -9, result.text
            dead = runners.last_run
            assert read_kinds(lab, TENANT) == TENANT_KINDS
            remaining = read_kinds(lab, dead.lower())
            runners.verify()
            # Any run of phase E or later starts with the cleanup, whichever gates it selects.
            following = runners.run("--gate=E.3")
            assert following.status == 0, following.text
            assert ("Namespace" in remaining) == (
                f"(run {dead}); it has been removed" in following.text
            )
            reported += "Namespace" in remaining
            assert_cleaned_up(lab, before)
            assert "could not determine whether" not in following.text, title
            assert "it is unknown whether" not in following.text, title
        assert reported > 10
        assert "dead run" not in runners.run("--gate=E.3").text


@pytest.mark.extended
def test_after_a_signal_everything_is_removed_and_reported(tmp_path):
    with start_lab(tmp_path) as (lab, runners):
        populate(lab)
        before = count_images(lab)
        for number, (gate, step, title) in enumerate(list_steps(runners)):
            signal_name = ("SIGTERM", "SIGINT", "SIGHUP")[number % 3]
            result = runners.run(SELECTED, kill=Kill(gate, step, signal_name))
            assert result.status == 2, (title, result.text)
            assert f"interrupted by {signal_name}" in result.text
            assert "Traceback" not in result.text
            assert_cleaned_up(lab, before)
            run = runners.last_run.lower()
            namespace = f"Namespace {SUITE_PREFIX}-volume-{run} was removed"
            assert f"interrupted by {signal_name}; undone: {namespace}" in " ".join(
                result.text.split()
            ), title
            if gate == "F2.c" and "make Pod" in title:
                assert f"PersistentVolumeClaim ceph-rbd-test-{run}" in result.text
            runners.verify()


def test_every_run_reports_a_retained_volume_until_it_is_gone(tmp_path):
    with start_lab(tmp_path) as (lab, runners):

        def retain():
            storage_class = lab.world.objects.get("StorageClass", "", "ceph-rbd")
            assert storage_class is not None
            lab.world.objects.put({**storage_class, "reclaimPolicy": "Retain"})

        lab.inside(retain)
        result = runners.run(SELECTED, kill=Kill("F2.c", 1))
        assert result.status == -9, result.text
        dead = runners.last_run
        for _ in range(2):
            text = " ".join(runners.run("--gate=E.3").text.split())
            assert f"dead run {dead} left a volume observed PersistentVolume `pvc-" in text
            assert "its reclaim policy is Retain fix kubectl delete pv pvc-" in text
        assert read_kinds(lab, SUITE_PREFIX) == {"PersistentVolume"}

        def delete():
            for item in [*lab.world.objects.iterate("PersistentVolume")]:
                lab.world.objects.delete("PersistentVolume", "", item["metadata"]["name"])

        lab.inside(delete)
        for _ in range(2):
            assert "dead run" not in runners.run("--gate=E.3").text
        steps = [line for line in runners.lines if line.get("step") == CLAIM_STEP]
        assert [line["state"] for line in steps] == ["sending", "failed", "failed", "done"]
        interrupted = runners.run(SELECTED, kill=Kill("F2.c", 1, "SIGTERM"))
        text = " ".join(interrupted.text.split())
        assert interrupted.status == 2, text
        assert "its reclaim policy is Retain" in text
