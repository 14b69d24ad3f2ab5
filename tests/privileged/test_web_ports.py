"""Tests binding a node's socket through the privileged service, on a port that needs no root."""

from __future__ import annotations

import contextlib
import os
import socket
import threading

import pytest

from garage_lite.privileged import protocol
from garage_lite.privileged.protocol import Refused
from garage_lite.privileged.server import PrivilegedServer
from garage_lite.privileged.web_ports import bind_received_socket, request_bound_socket


@pytest.fixture
def service(tmp_path):
    """Yield the path of a service that runs until the test ends."""
    path = str(tmp_path / "socket")
    with socket.create_server(path, family=socket.AF_UNIX) as listening:
        server = PrivilegedServer(listening, {os.getuid()}, {"bind_web_port": bind_received_socket})

        def serve():
            with contextlib.suppress(OSError):  # raised by the shutdown
                server.serve(None)

        thread = threading.Thread(target=serve)
        thread.start()
        yield path
        listening.shutdown(socket.SHUT_RDWR)
        thread.join()


def test_the_node_gets_a_listening_socket(service, monkeypatch):
    monkeypatch.setattr(protocol, "WEB_PORTS", (0,))
    with socket.socket(fileno=request_bound_socket(service, "::", 0)) as bound:
        port = bound.getsockname()[1]
        socket.create_connection(("127.0.0.1", port)).close()
        monkeypatch.setattr(protocol, "WEB_PORTS", (port,))
        with pytest.raises(Refused, match="in use"):
            request_bound_socket(service, "::", port)


def test_other_ports_and_other_files_are_refused(service):
    with pytest.raises(Refused, match="invalid value for port"):
        request_bound_socket(service, "::", 22)
    with pytest.raises(Refused, match="one socket"):
        bind_received_socket(0, [])
    with socket.socket(type=socket.SOCK_DGRAM) as udp, pytest.raises(Refused, match="TCP socket"):
        bind_received_socket(0, [udp.fileno()])
