"""gRPC stubs and handlers made from the message descriptors, so that services need no generated code of their own."""

import os
from collections.abc import Callable, Iterator, Mapping
from typing import Any

# Read by gRPC when it is first imported: without them each child process that is started prints a line about fork().
os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")
os.environ.setdefault("GRPC_VERBOSITY", "ERROR")

MAX_MESSAGE_BYTES = 32 * 1024 * 1024
"""The maximum message size in either direction, matching the limit of Talos."""


def iter_methods(service: Any) -> Iterator[tuple[Any, str, Any, Any]]:
    """Yield each method of a service descriptor with its path, request class and response class."""
    from google.protobuf.message_factory import GetMessageClass

    for method in service.methods:
        yield (
            method,
            f"/{service.full_name}/{method.name}",
            GetMessageClass(method.input_type),
            GetMessageClass(method.output_type),
        )


def _get_rpc_type(method: Any) -> str:
    """Return gRPC's name for the shape of a method, such as ``unary_stream``."""
    request = "stream" if method.client_streaming else "unary"
    response = "stream" if method.server_streaming else "unary"
    return f"{request}_{response}"


class Stub:
    """A client stub with one callable attribute per service method, on a sync or asyncio channel."""

    def __init__(self, channel: Any, service: Any) -> None:
        for method, path, request_class, response_class in iter_methods(service):
            create_callable = getattr(channel, _get_rpc_type(method))
            call = create_callable(
                path,
                request_serializer=request_class.SerializeToString,
                response_deserializer=response_class.FromString,
            )
            setattr(self, method.name, call)

    def __getattr__(self, name: str) -> Callable[..., Any]:
        raise AttributeError(f"the gRPC service has no method {name}")


def create_handler(service: Any, functions: Mapping[str, Any]) -> Any:
    """Create a generic handler that dispatches each RPC to the function of the same name.

    Methods without one are answered with UNIMPLEMENTED by gRPC itself.
    """
    import grpc

    handlers = {}
    for method, _, request_class, response_class in iter_methods(service):
        function = functions.get(method.name)
        if function is None:
            continue
        create_method_handler = getattr(grpc, f"{_get_rpc_type(method)}_rpc_method_handler")
        handlers[method.name] = create_method_handler(
            function,
            request_deserializer=request_class.FromString,
            response_serializer=response_class.SerializeToString,
        )
    return grpc.method_handlers_generic_handler(service.full_name, handlers)
