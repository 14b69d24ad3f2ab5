"""The types of the Admin API's requests and responses.

Each is written once, here. mypy checks handlers and commands against them, protocol/validation.py
checks each request against them, and tests/support/openapi.py generates static/openapi.json from
them and their docstrings. Types have the names that they have in Garage's document. The description
of anything that Garage lacks starts with "Garage Lite".

Other modules import the types only with `lazy`, so an idle node holds none of them.

    ops       every operation, with the types of its request and its response
    common    the types and annotations that the other modules share

Each other module has the types of one subject.
"""

from __future__ import annotations

from importlib import import_module
from typing import Any, overload


class Signature[Request, Response]:
    """The name of an operation and, for mypy, the types of its request and its response."""

    __slots__ = ("_annotation", "name")

    def __init__(self, name: str, annotation: str) -> None:
        self.name = name
        """Also the path below /v2/, and the scope that a token needs."""
        self._annotation = annotation

    def request_type(self) -> Any:
        """Return the type of the request, or None if the operation takes no parameters. This
        imports the module that has the type."""
        text = self._annotation.partition("[")[2].partition(",")[0]
        if text in _PLAIN_REQUESTS:
            return _PLAIN_REQUESTS[text]
        module, name = text.split(".")
        return getattr(import_module(f"{__name__}.{module}"), name)


class Operation[Request, Response](Signature[Request, Response]):
    """An operation on the cluster, or on the node that receives it."""

    __slots__ = ()

    @overload
    def __call__(self: Operation[None, Response], /) -> Call[Response]: ...

    @overload
    def __call__(self, request: Request, /) -> Call[Response]: ...

    def __call__(self, request: object = None, /) -> Call[Response]:
        """Prepare a call, as in `api.call(ops.GetKeyInfo({"id": key}))`."""
        return Call(self.name, request)


class NodeOperation[Request, Response](Signature[Request, Response]):
    """An operation that runs on the nodes that the parameter `node` selects. Its types are those of
    one node's request and response. See fan_out.py."""

    __slots__ = ()

    @overload
    def __call__(self: NodeOperation[None, Response], /) -> NodeCall[Response]: ...

    @overload
    def __call__(self, request: Request, /) -> NodeCall[Response]: ...

    def __call__(self, request: object = None, /) -> NodeCall[Response]:
        return NodeCall(self.name, request)


class _Prepared[Response]:
    def __init__(self, name: str, request: object) -> None:
        self.name = name
        self.request = {} if request is None else request


class Call[Response](_Prepared[Response]):
    """An operation with its request. Whatever sends it returns a `Response`."""


class NodeCall[Response](_Prepared[Response]):
    """A per-node operation with the request for each node."""


_PLAIN_REQUESTS = {"None": None, "list[str]": list[str]}
