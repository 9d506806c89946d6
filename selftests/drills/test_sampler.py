"""Tests of the sampler itself, with fake probes."""

import threading
import time
from dataclasses import dataclass, field
from datetime import UTC, datetime

import pytest

from rke2_acceptance.cluster.inventory.limits import Limits
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.drills.availability import sampler, samples
from rke2_acceptance.drills.availability.gaps import check_sampling_complete
from rke2_acceptance.drills.availability.sampler import Sampler, SamplingSchedule
from rke2_acceptance.drills.availability.samples import ProbeResult, ResultKind, SampleTarget
from rke2_acceptance.records.applylog.ledger import Ledger
from rke2_acceptance.records.applylog.record import LineKind
from selftests.drills.clock import PatientClock, Stepped, wait_until

SCHEDULE = SamplingSchedule(0.25, 1.0)
OK = ProbeResult(ResultKind.OK)
CONTROL = (SampleTarget.CONTROL,)


@dataclass
class FakeProbe:
    """A fake probe that returns or raises `result`, and blocks while `held` is clear."""

    result: ProbeResult | Exception = OK
    held: threading.Event = field(default_factory=threading.Event)
    closed: bool = False
    calls: int = 0
    connections: int = 1

    def __post_init__(self):
        self.held.set()

    def sample(self, timeout):
        self.calls += 1
        assert self.held.wait(20)
        if isinstance(self.result, Exception):
            raise self.result
        return self.result

    def close(self):
        self.closed = True


def fake_probes():
    return {target: FakeProbe() for target in SampleTarget}


def running(probes, sink=lambda _record: None):
    clock = PatientClock()
    return Sampler(
        probes,
        SamplingSchedule(0.01, 10.0),
        sink=sink,
        on_change=lambda _change: None,
        clock=clock,
        pause=clock.pause,
    )


def test_a_sample_record_has_the_expected_fields():
    probes = fake_probes()
    probes[SampleTarget.NEW].result = ProbeResult(ResultKind.REFUSED, "Connection refused")
    stepper = Stepped(probes, SCHEDULE)
    stepper.step(2)
    stepper.stop()
    record = next(entry for entry in stepper.records if entry["target"] == "new" and entry["t"])
    assert record.pop("at").endswith("Z")
    assert record == {
        "t": 0.25,
        "target": "new",
        "ok": False,
        "kind": "refused",
        "detail": "Connection refused",
        "ms": 0.0,
    }


def test_a_change_can_be_a_line_of_the_apply_log(tmp_path):
    probes = fake_probes()
    stepper = Stepped(probes, SCHEDULE)
    stepper.step()
    probes[SampleTarget.NEW].result = ProbeResult(ResultKind.STATUS, "500: [-]etcd failed")
    stepper.step()
    stepper.stop()
    ledger = Ledger.open(tmp_path, "lab")
    for change in stepper.changes:
        ledger.append(LineKind.SAMPLE, gate="C.6", **change)
    last = list(ledger.lines())[-1].fields
    assert str(last["due"]).endswith("Z")
    expected = {"t": 0.25, "target": "new", "from": "up", "to": "down", "how": "status"}
    assert {**last, **expected, "gate": "C.6", "detail": "500: [-]etcd failed"} == last


def test_changes_come_in_order_of_start_times_not_of_answers():
    probes = fake_probes()
    new = probes[SampleTarget.NEW]
    stepper = Stepped(probes, SCHEDULE)
    stepper.step()
    new.held.clear()
    stepper.step(until=CONTROL)
    slow = new.held
    wait_until(lambda: new.calls == 2)
    new.held = threading.Event()
    new.held.set()
    new.result = ProbeResult(ResultKind.REFUSED)
    stepper.step()
    assert not [entry for entry in stepper.changes if entry["to"] == "down"]
    slow.set()
    stepper.wait_for((SampleTarget.NEW, 1))
    stepper.stop()
    down = [entry["t"] for entry in stepper.changes if entry["to"] == "down"]
    assert down == [0.25]


def test_the_number_of_samples_in_flight_is_limited():
    probes = fake_probes()
    probes[SampleTarget.NEW].held.clear()
    stepper = Stepped(probes, SCHEDULE)
    stepper.step(8, until=CONTROL)
    assert probes[SampleTarget.NEW].calls == SCHEDULE.max_in_flight == 5
    probes[SampleTarget.NEW].held.set()
    measured = stepper.stop()
    assert measured.new.kinds == {"ok": 5, "missed": 3}
    assert measured.total_blind == 0.75


def test_start_times_that_were_slept_through_are_recorded_as_missed():
    stepper = Stepped(fake_probes(), SCHEDULE)
    stepper.step()
    stepper.clock.go_to(2.3)
    stepper.wait_for(*((target, 9) for target in SampleTarget))
    measured = stepper.stop()
    assert measured.new.kinds == measured.control.kinds == {"ok": 2, "missed": 8}
    assert measured.longest_blind == 2.0
    assert check_sampling_complete(measured, Limits(sampler_blind=1.9)) != ()
    assert check_sampling_complete(measured, Limits(sampler_blind=2.0)) == ()


def test_an_exception_in_a_probe_is_recorded_as_blind_time():
    probes = fake_probes()
    probes[SampleTarget.REUSED].result = ZeroDivisionError("one\ntwo")
    stepper = Stepped(probes, SCHEDULE)
    stepper.step(2)
    measured = stepper.stop()
    assert measured.reused.kinds == {"missed": 2}
    assert measured.combined.gaps == ()
    reused = next(entry for entry in stepper.records if entry["target"] == "reused")
    assert reused["detail"] == "ZeroDivisionError: one two"
    assert reused["ok"] is None


def test_stop_waits_for_samples_in_flight_and_then_closes_the_probes():
    probes = fake_probes()
    new = probes[SampleTarget.NEW]
    new.held.clear()
    stepper = Stepped(probes, SCHEDULE)
    stepper.step(until=CONTROL)
    threading.Timer(0.1, new.held.set).start()
    measured = stepper.stop()
    assert measured.new.kinds == {"ok": 1}
    assert all(probe.closed for probe in probes.values())


def test_stop_never_waits_for_ever(monkeypatch):
    monkeypatch.setattr(sampler, "_GRACE_SECONDS", 0.05)
    probes = fake_probes()
    probes[SampleTarget.NEW].held.clear()
    stepper = Stepped(probes, SamplingSchedule(0.25, 0.1))
    stepper.step(until=CONTROL)
    measured = stepper.stop()
    assert measured.new.kinds == {"unfinished": 1}
    assert measured.combined.gaps == ()
    assert measured.total_blind == 0.25
    probes[SampleTarget.NEW].held.set()
    assert stepper.stop().new.kinds == {"unfinished": 1}
    assert stepper.kinds(SampleTarget.NEW) == ["unfinished"]


def test_stop_before_the_start_measures_nothing():
    measured = running(fake_probes()).stop()
    assert measured.seconds == 0
    assert check_sampling_complete(measured, Limits()) == ("the API was not sampled at all",)


def test_ctrl_c_inside_stops_the_threads():
    probes = fake_probes()

    def drill():
        with running(probes) as sampling:
            sampling.require_stable_baseline(0.02)
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        drill()
    calls = [probe.calls for probe in probes.values()]
    assert all(probe.closed for probe in probes.values())
    assert not [thread for thread in threading.enumerate() if thread.name.startswith("sample")]
    time.sleep(0.05)
    assert [probe.calls for probe in probes.values()] == calls


def test_a_full_disk_stops_nothing_but_forbids_a_verdict():
    def full(_record):
        raise OSError(28, "No space left on device")

    with running(fake_probes(), full) as sampling:
        sampling.require_stable_baseline(0.05)
    measured = sampling.stop()
    assert measured.combined.kinds[ResultKind.OK] >= 10
    (reason,) = check_sampling_complete(measured, Limits())
    assert "could not be recorded" in reason
    assert "No space left on device" in reason


def test_a_hanging_disk_delays_no_sample(monkeypatch):
    monkeypatch.setattr(samples, "_STOP_TIMEOUT_SECONDS", 0.05)
    release = threading.Event()
    with running(fake_probes(), lambda _record: release.wait(20)) as sampling:
        sampling.require_stable_baseline(0.05)
    measured = sampling.stop()
    assert "recording the samples timed out" in measured.sampling_error
    release.set()


def test_a_slow_recorder_is_waited_for_while_it_makes_progress(monkeypatch):
    monkeypatch.setattr(samples, "_STOP_TIMEOUT_SECONDS", 0.5)
    recorder = samples.SampleRecorder(lambda _record: time.sleep(0.02), lambda _change: None)
    recorder.start(datetime.now(UTC))
    for slot in range(30):
        recorder.put(samples.Sample(SampleTarget.NEW, slot, slot, slot, OK))
    recorder.stop()
    assert recorder.error_message == ""


def test_an_unstable_baseline_fails_immediately():
    probes = fake_probes()
    probes[SampleTarget.CONTROL].result = ProbeResult(ResultKind.LINK, "the connection was lost")
    with (
        running(probes) as sampling,
        pytest.raises(InconclusiveError, match=r"SSH connection was unstable.*connection was lost"),
    ):
        sampling.require_stable_baseline(3600)


def test_a_baseline_without_samples_is_no_baseline(monkeypatch):
    monkeypatch.setattr(sampler, "_GRACE_SECONDS", 0.05)
    stepper = Stepped(fake_probes(), SamplingSchedule(0.01, 0.1))
    stepper.step()
    with pytest.raises(InconclusiveError, match=r"drill not started: 0 of 15 baseline samples"):
        stepper.sampler.require_stable_baseline(0.05)
    stepper.stop()


def test_a_crashed_sampling_thread_is_reported(monkeypatch):
    monkeypatch.setattr(sampler, "_GRACE_SECONDS", 0.05)
    stepper = Stepped(fake_probes(), SamplingSchedule(0.25, 0.05))
    stepper.step()

    def broken(*_args):
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr(stepper.sampler, "_start_slot", broken)
    stepper.clock.go_to(0.25)
    wait_until(lambda: bool(stepper.sampler._error_message))
    measured = stepper.stop()
    assert (
        measured.sampling_error == "the sampling ended early: RuntimeError: can't start new thread"
    )
    assert check_sampling_complete(measured, Limits()) == (measured.sampling_error,)
