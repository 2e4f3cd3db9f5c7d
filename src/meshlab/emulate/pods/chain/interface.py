"""What the emulator needs to stand in for the clients of one blockchain."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Literal

from meshlab.emulate.pods.chain.calls import HttpReply
from meshlab.emulate.pods.chain.head import ChainParameters, SyncState

HttpSender = Callable[[int, str, str, str], Awaitable[tuple[int, str]]]
"""Takes (pod port, method, path, body) and returns (HTTP status, body). Status 0 means no response."""


@dataclass(frozen=True, kw_only=True)
class EmulatedClient:
    """How a real client behaves, at the version in its chain's `programs.csv`.

    This is independent of the chain's profile, because the emulator checks the manifests built from the profile.

    Attributes
    ----------
    kind
        The container kind. For a chain's main client it is the chain's name.
    images, program
        The names of the images that it stands in for, and the executable whose options are checked.
    option_parser
        The library that words its usage errors.
    rpc_port
        The RPC port if no option or container port gives one.
    data_option, enable_option, port_option, address_option
        The options for its data directory and RPC server. Without `enable_option`, RPC is always on.
    engine_option
        The emulated node's option for its side of the Engine API.
    seccomp_error
        Its output if the default seccomp profile prevents it from starting.
    get_network_id
        Returns the ID of the network that its option values select; empty for mainnet.
    run_probe
        Runs `program` with the arguments of an exec probe. Returns its output, or None for unsupported arguments.
        Raises `ValueError` with the error output if it fails.
    """

    kind: str
    images: tuple[str, ...]
    program: str
    option_parser: Literal["clap-2", "clap-4", "go", "java", "yargs"]
    rpc_port: int
    data_option: str
    enable_option: str = ""
    port_option: str = ""
    address_option: str = ""
    engine_option: Literal["", "--leads", "--led-by"] = ""
    seccomp_error: str = ""
    get_network_id: Callable[[Mapping[str, str]], str] | None = None
    run_probe: Callable[[Sequence[str], HttpSender], Awaitable[str | None]] | None = None


@dataclass(frozen=True, kw_only=True)
class EmulatedChain:
    """A blockchain's emulated node.

    Attributes
    ----------
    other_programs
        Programs that run as the same kind of container as one of the `clients`, but have their own options.
    handle_request
        Answers an HTTP method, path and body.
    log_prefix
        The real client's log prefix for `strftime`, so that the same parser reads the emulator's logs.
    log_dates
        By timestamp variable of the fault catalogue, the `strftime` format that precedes the time of day.
    """

    parameters: ChainParameters
    clients: tuple[EmulatedClient, ...]
    handle_request: Callable[[SyncState, str, str, bytes], HttpReply]
    log_prefix: str
    other_programs: tuple[EmulatedClient, ...] = ()
    log_dates: Mapping[str, str] = field(default_factory=dict)
