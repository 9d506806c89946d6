"""Pins the paramiko internals in use, so that an incompatible version fails by name."""

import inspect
import logging

import paramiko
import pytest
from paramiko.agent import AgentSSH
from paramiko.auth_handler import AuthHandler
from paramiko.buffered_pipe import BufferedPipe
from paramiko.packet import Packetizer

import rke2_acceptance.cluster.transport.ssh.connection  # noqa: F401 - silences paramiko


@pytest.mark.parametrize(
    ("owner", "names"),
    [
        (paramiko.Transport, "_channel_handler_table _next_channel _send_user_message"),
        (paramiko.Transport, "_parse_channel_open_success _parse_channel_open_failure"),
        (paramiko.Transport, "_parse_disconnect _parse_request_success _parse_request_failure"),
        (paramiko.Channel, "_set_transport _set_window _unlink"),
        (paramiko.Channel, "_handle_request _handle_close _request_failed"),
        (AuthHandler, "_parse_service_accept auth_publickey"),
        (AgentSSH, "_connect _send_message"),
        (BufferedPipe, "set_event"),
        (Packetizer, "start_handshake set_keepalive _check_keepalive"),
    ],
)
def test_paramiko_still_has_the_private_members(owner, names):
    assert not set(names.split()) - set(dir(owner))


def test_paramiko_still_opens_channels_as_this_connection_does():
    source = inspect.getsource(paramiko.Transport.open_channel)
    for step in (
        "self._next_channel()",
        "self._channels.put(chanid, chan)",
        "self.channel_events[chanid] = event",
        "self.channels_seen[chanid] = True",
        "chan._set_transport(self)",
        "chan._set_window(window_size, max_packet_size)",
        "self._send_user_message(m)",
    ):
        assert step in source


def test_paramiko_logging_is_disabled():
    assert not logging.getLogger("paramiko.transport").isEnabledFor(logging.CRITICAL)
