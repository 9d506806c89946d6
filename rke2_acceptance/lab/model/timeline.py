"""Time in the lab: the simulated delays, and the timeline that schedules later events."""

import asyncio
import math
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from typing import Any


@dataclass(slots=True)
class Delays:
    """The simulated delays, which faults can change. Infinity means never."""

    # Time until keepalived considers its check failed (interval x fall in production).
    keepalived_fall: float = 0.3
    # Time until keepalived considers its check successful again.
    keepalived_rise: float = 0.15
    # Time until a backup takes the VIP from a silent master (about 3 s in production).
    vip_takeover: float = 0.5  # longer than the sampling interval, so that a sample sees the gap
    # Time until a higher-priority node takes the VIP from the master (about 1 s in production).
    vip_preempt: float = 0.1
    # Time that etcd needs to elect a new leader (about 1 s in production).
    etcd_election: float = 0.1
    # Time until rke2-server listens on port 9345 and the kubelet and containerd are running.
    supervisor_start: float = 0.1
    # Time that a restarted RKE2 needs to pull and extract its runtime, with port 9345 closed.
    runtime_extraction: float = 0.25
    # Time for which etcd and the API server are down while a restart replaces their pods.
    static_pod_replacement: float = 0.25
    # Time that the lab's operator lets pass before each node during `watch`.
    operator_pause: float = 0.4
    # Time until the etcd static pod is running.
    etcd_start: float = 0.1
    # Time until kube-apiserver is running.
    api_start: float = 0.1
    # Time until rke2-server notifies systemd that it is ready.
    server_ready: float = 0.05
    # Time until systemd restarts an rke2-server that exited (RestartSec, 5 s in production).
    server_restart: float = 0.5
    # Interval between attempts to reach a server through which to join the cluster.
    join_retry: float = 0.1
    # Time until an etcd learner catches up and becomes a voter (2 to 15 s in production).
    learner_promotion: float = 0.2
    # Time until a normal start removes the reset-flag file (about 11 s in production).
    reset_flag_removal: float = 0.5
    # Time until the leader sets the node's EtcdIsVoter condition (about 15 s in production).
    voter_condition_update: float = 0.2
    # Time until a node whose kubelet has stopped becomes Unknown (40 s in production).
    node_monitor_grace: float = 1.0
    # Time until a new namespace has its default service account.
    service_account_creation: float = 0.02
    # Time until a pod is bound to a node.
    pod_scheduling: float = 0.02
    # Time until a pod's image is pulled.
    image_pull: float = 0.03
    # Time until a pod's containers are running and ready.
    container_start: float = 0.05
    # Time until the volume for a PersistentVolumeClaim is provisioned.
    volume_provisioning: float = 0.1
    # Time until a container that exited is restarted (10 s in production, then longer).
    restart_backoff: float = 0.3
    # Time until containers that handle SIGTERM have exited.
    graceful_termination: float = 0.05
    # Time until containers that ignore SIGTERM are killed (a 30 s grace period in production).
    forced_termination: float = 0.2
    # Time until a controller replaces a missing pod.
    pod_replacement: float = 0.03
    # Interval between checks of whether a terminating namespace is empty.
    namespace_purge_interval: float = 0.1
    # Time until a node's Cilium agent is running and the node is Ready.
    cni_start: float = 0.3
    # Time until kubectl retries an eviction that was refused (5 s in production).
    eviction_retry: float = 0.25
    # Time that a flapping node stays Ready or NotReady (3 s in production).
    flap_interval: float = 0.3
    # Time from the `reboot` command until the host is unreachable.
    shutdown: float = 0.05
    # Time until a rebooted host is reachable again (a minute or two in production).
    boot: float = 0.7
    # Interval between renewals of a node's Lease (10 s in production).
    lease_renewal: float = 0.05
    # Duration of a single Cilium connectivity test (about 10 s in production).
    connectivity_test: float = 0.01
    # Time that a connectivity test waits for its pods (10 min in production).
    connectivity_pod_timeout: float = 8.0
    # Duration of a successful cluster reset (3 to 7 s in production).
    cluster_reset: float = 0.4
    # Duration of a cluster reset that fails early (1.4 s in production).
    cluster_reset_failure: float = 0.15
    # Time until Argo CD detects that an object differs from Git (1 to 2 s in production).
    argocd_drift_detection: float = 0.1
    # Time until Argo CD has reverted the drift (about 5 s in production).
    argocd_self_heal: float = 0.5


class Timeline:
    """Runs what outlives the command that started it: timers, services and server starts.

    No time passes before `start`, so faults and scenarios take full effect immediately.
    """

    def __init__(self) -> None:
        self._tasks: set[asyncio.Task[Any]] = set()
        self._events: dict[asyncio.TimerHandle, Callable[[], None]] = {}
        self._watchers: list[Callable[[], None]] = []
        self.is_running = False

    def start(self) -> None:
        """Start the lab's scheduler, so that delayed actions can be scheduled."""
        self.is_running = True

    def close(self) -> None:
        """Stop the lab's scheduler and cancel all its timers and tasks."""
        self.is_running = False
        for event in self._events:
            event.cancel()
        for task in self._tasks:
            task.cancel()
        self._watchers.clear()

    def watch(self, watcher: Callable[[], None]) -> None:
        """Call `watcher` whenever the state of the simulated cluster has changed."""
        self._watchers.append(watcher)

    def notify_watchers(self) -> None:
        """Call every registered change callback, if the simulation is running."""
        if self.is_running:
            for watcher in list(self._watchers):
                watcher()

    def call_later(
        self, seconds: float, action: Callable[[], object]
    ) -> asyncio.TimerHandle | None:
        """Schedule `action` after `seconds` and return its handle, or None if it will never run."""
        if not self.is_running or math.isinf(seconds):
            return None

        def fire() -> None:
            self._events.pop(handle, None)
            action()
            self.notify_watchers()

        handle = asyncio.get_running_loop().call_later(seconds, fire)
        self._events[handle] = fire
        return handle

    def fast_forward(self, min_delay: float = 1.0) -> None:
        """Run now, in order, all actions that are due more than `min_delay` seconds from now."""
        horizon = asyncio.get_running_loop().time() + min_delay
        for handle, fire in sorted(self._events.items(), key=lambda event: event[0].when()):
            if handle.when() > horizon and not handle.cancelled():
                handle.cancel()
                fire()

    def start_task[T](self, coroutine: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Start a background task that keeps running when its client disconnects."""
        task = asyncio.get_running_loop().create_task(coroutine)
        self._tasks.add(task)
        task.add_done_callback(self._handle_task_done)
        return task

    def _handle_task_done(self, task: asyncio.Task[Any]) -> None:
        """Stop tracking a finished task and notify the watchers."""
        self._tasks.discard(task)
        self.notify_watchers()

    async def sleep(self, seconds: float) -> None:
        """Notify the watchers of the changes so far, and then sleep."""
        self.notify_watchers()
        await asyncio.sleep(seconds)
