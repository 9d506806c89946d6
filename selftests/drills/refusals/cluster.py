"""A healthy fake cluster on which the built-in drills run in process."""

import json
import re
from dataclasses import dataclass, field, replace

from rke2_acceptance.cluster.queries.requests import (
    ApiGet,
    ConnectionRejected,
    KubeGet,
    TcpConnected,
    TcpProbe,
)
from rke2_acceptance.operations.disruption.model import Question
from rke2_acceptance.session.changes.health import DRILL_HEALTH_CHECKS
from selftests.components.joined import JoinedWorld, build_joined_world
from selftests.components.texts import (
    CPS,
    GET_NODES,
    KUBECTL,
    SHOW_KEEPALIVED,
    items,
    node_object,
    unit,
)
from selftests.components.world import AT, Reply, World, build_result, healthy
from selftests.drills.refusals.harness import BOOT_ID, NO_RESPONSE, Hosts, ask_only

_ROOT_MOUNT = "/dev/sda1 / ext4 rw 0 0\n"
UNIT_FILES = "\0file \0[Service]\nExecStart=/usr/local/bin/rke2 server\n"
VOLUME_MOUNTED = Reply(f"{_ROOT_MOUNT}/dev/rbd0 /mnt/data ext4 rw 0 0\n")


@dataclass
class ClusterHosts(Hosts):
    """The hosts of the runbook's cluster.

    Attributes:
        servers: Has the replies about etcd, keepalived and the API's readiness.
        kubernetes: Has the Kubernetes objects and the state of RKE2's units.
        closed_ports: The (address, port) pairs that refuse connections.
    """

    servers: World = field(default_factory=healthy)
    kubernetes: JoinedWorld = field(default_factory=build_joined_world)
    closed_ports: set = field(default_factory=set)

    def __post_init__(self):
        self.set_voters(*CPS)
        for node in self.kubernetes.nodes.values():
            node["status"]["nodeInfo"] = {"bootID": BOOT_ID}

    def build_context(self):
        return super().build_context(
            checks=replace(
                DRILL_HEALTH_CHECKS, check_disruption=ask_only(Question.WAY_IN, Question.KILLALL)
            )
        )

    def set_voters(self, *names):
        """Give the Node objects of these servers the condition of a voting etcd member."""
        nodes = [node_object(name) for name in names]
        for node in nodes:
            node["status"]["conditions"].append({"type": "EtcdIsVoter", "status": "True"})
        self.servers.say(CPS[0], GET_NODES, Reply(items(nodes)))

    def set_keepalived(self, name, state):
        reply = Reply(unit("keepalived.service", ActiveState=state, SubState="running"))
        self.servers.say(name, SHOW_KEEPALIVED, reply)

    def set_list(self, path, objects):
        """Serve these objects at the API path of a list."""
        self.kubernetes.bodies[path] = Reply(json.dumps({"kind": "List", "items": objects}))

    def _answer_other(self, request):
        if isinstance(request, TcpProbe):
            if (request.address, request.port) in self.closed_ports:
                return ConnectionRejected(request, "Connection refused", AT, 0.01)
            return TcpConnected(request, AT, 0.01)
        if isinstance(request, ApiGet):
            return self.servers.api
        if isinstance(request, KubeGet):
            return self._get_objects(request)
        return self._answer_command(request)

    def _answer_command(self, request):
        command = request.command.removeprefix("TZ=UTC ")
        if api_path := re.search(r"127.0.0.1:6443'?(/api[^']*)", command):
            response = self._get_objects(KubeGet(api_path[1], 0))
            return build_result(request, Reply(f"{response.body.decode()}\n{response.status}"))
        if "127.0.0.1:2381" in command:
            return build_result(request, NO_RESPONSE)
        return self._answer_from_replies(replace(request, command=command))

    def _answer_from_replies(self, request):
        command = request.command.replace(" --noproxy '*'", "")
        for world in (self, self.servers):
            if replies := world.replies.get((request.host, command)):
                return build_result(request, replies[0])
        if "get leases" in command:
            return build_result(request, Reply(items([])))
        if command.startswith(KUBECTL):
            # While a server is down, its etcd pod is queried through another server's API.
            return build_result(request, self._find_reply_of_any_server(command))
        defaults = {"cat /proc/mounts": _ROOT_MOUNT, "sudo -n ss ": "", "sudo -n journalctl": ""}
        defaults["sudo -n sh -s list_endangered_mounts"] = "end\n"
        defaults["sudo -n sh -c 'printf"] = UNIT_FILES
        for prefix, text in defaults.items():
            if command.startswith(prefix):
                return build_result(request, Reply(text))
        if command.endswith("keepalived.service rke2-server.service"):
            return super()._answer_other(request)
        return self.kubernetes._answer(request)

    def _find_reply_of_any_server(self, command):
        replies = self.servers.replies
        return next(replies[host, command][0] for host in CPS if (host, command) in replies)

    def _get_objects(self, request):
        # The queries of one node's pods filter the list themselves.
        path = request.path.partition("?")[0]
        return self.kubernetes._answer(replace(request, path=path))
