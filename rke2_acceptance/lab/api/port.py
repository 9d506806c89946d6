"""A port on loopback that leads to the simulated API, for a workstation that has a kubeconfig."""

import asyncio
import socket

from rke2_acceptance.cluster.inventory.access import Endpoint
from rke2_acceptance.lab.model.provision import render_admin_kubeconfig
from rke2_acceptance.lab.model.world import API_PORT, TcpOutcome
lazy from rke2_acceptance.lab.api.tls_server import ApiTlsServer
lazy from rke2_acceptance.lab.model.world import WorldProvider


class ApiPort:
    """Passes each connection to the first API server that is up, as a load balancer would."""

    def __init__(self, world_provider: WorldProvider, api_server: ApiTlsServer) -> None:
        self._world_provider = world_provider
        self._api_server = api_server
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._listener.setblocking(False)
        self._task: asyncio.Task[None] | None = None

    def listen(self) -> str:
        """Start to accept connections, and return an administrator's kubeconfig for this port."""
        self._task = asyncio.create_task(self._accept_connections())
        world = self._world_provider.world
        endpoint = Endpoint(*self._listener.getsockname())
        return render_admin_kubeconfig(world, world.pki, endpoint).decode()

    def close(self) -> None:
        """Stop accepting connections."""
        if self._task:
            self._task.cancel()
        self._listener.close()

    async def _accept_connections(self) -> None:
        """Serve each connection, or close it if no API server is up."""
        while True:
            connection, _ = await asyncio.get_running_loop().sock_accept(self._listener)
            if name := self._find_api_server():
                await self._api_server.serve(name, connection)
            else:
                connection.close()

    def _find_api_server(self) -> str | None:
        """Return the name of the first node whose API server answers."""
        world = self._world_provider.world
        for machine in world.layout.nodes:
            host = world.hosts[machine.name]
            attempt = world.connect(host, str(machine.address), API_PORT)
            if attempt.outcome is TcpOutcome.OPEN and not host.api_hangs:
                return host.name
        return None
