"""Run moto, the AWS mocking library that stores the emulated resources, and send calls to it.

moto runs as a child process and listens on a Unix socket in a private directory.
"""

from __future__ import annotations

import asyncio
import os
import shutil
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

import aiohttp

from meshlab.emulate.aws import paging, wire
from meshlab.emulate.aws.images import build_catalog_json
from meshlab.emulate.network.unix_proxy import create_socket_directory

if TYPE_CHECKING:
    from meshlab.emulate.processes.processes import ProcessTable

_HOST = "http://moto"
_TIMEOUT_S = 300.0
"""Timeout for startup and for each request. Startup needs four CPU seconds, which can take minutes on a busy host."""
_CACHED_OPERATIONS = ("DescribeInstanceTypes", "DescribeInstanceTypeOfferings")
"""Operations with constant results. Every launch calls them, and moto scans thousands of rows each time."""
_HOP_HEADERS = ("host", "content-length", "transfer-encoding", "connection", "expect", "accept-encoding")


class MotoBackend:
    """A moto server. Several `AwsCloud` objects can use it in sequence, as the tests do.

    Parameters
    ----------
    region
        The region of the Talos AMIs.
    talos_versions
        Talos releases to offer AMIs for, on amd64 and arm64.
    processes
        The process table that manages the server. By default, a new one is created.
    state_dir
        Directory for the AMI catalog, socket and log. Defaults to a temporary directory.

    Attributes
    ----------
    socket
        The Unix socket path, set by `start`.
    """

    def __init__(
        self,
        *,
        region: str = "us-east-1",
        talos_versions: Sequence[str] = ("v1.13.9",),
        processes: ProcessTable | None = None,
        state_dir: Path | None = None,
    ) -> None:
        self.region = region
        self._talos_versions = tuple(talos_versions)
        self._external_processes = processes
        self._external_dir = state_dir
        self._processes: ProcessTable | None = None
        self._dir: Path | None = None
        self._http: aiohttp.ClientSession | None = None
        self._name = "aws-moto"
        self._folder: Path | None = None
        self._reply_cache: dict[tuple[str, str], wire.AwsResponse] = {}
        self.socket = Path()

    async def start(self) -> None:
        """Start the server and wait until it listens.

        Raises
        ------
        RuntimeError
            It exited or did not listen within five minutes. The message includes the tail of its log.
        """
        from meshlab.emulate.processes.processes import ProcessTable

        self._dir = self._external_dir or Path(tempfile.mkdtemp(prefix="meshlab-aws-"))
        self._dir.mkdir(parents=True, exist_ok=True)
        self._processes = self._external_processes or ProcessTable(self._dir)
        catalog_file = self._dir / "images.json"
        log = self._dir / "moto.log"
        catalog_file.write_text(build_catalog_json(self.region, self._talos_versions))
        self._folder = create_socket_directory(self._dir)
        self.socket, ready_file = self._folder / "moto", self._folder / "ready"
        environment = {k: v for k, v in os.environ.items() if not k.startswith(("AWS_", "MOTO_"))}
        environment["MOTO_AMIS_PATH"] = str(catalog_file)
        environment["MOTO_IAM_LOAD_MANAGED_POLICIES"] = "false"
        environment["MOTO_DISABLE_GLOBAL_CORS"] = "true"
        argv = [
            sys.executable,
            "-P",
            "-m",
            "meshlab.emulate.aws.moto.process",
            str(self.socket),
            str(ready_file),
        ]
        child = await self._processes.spawn(self._name, argv, env=environment, log=log)
        deadline = asyncio.get_running_loop().time() + _TIMEOUT_S
        while not ready_file.exists():
            if not child.running or asyncio.get_running_loop().time() > deadline:
                log_tail = log.read_text(errors="replace")[-2000:]
                hint = "this machine may be too busy" if child.running else "install moto[server]"
                await self.stop()
                raise RuntimeError(
                    f"the AWS emulator (moto) did not start; {hint}. Last log lines:\n{log_tail}"
                )
            await asyncio.sleep(0.02)
        self._http = aiohttp.ClientSession(
            _HOST,
            connector=aiohttp.UnixConnector(str(self.socket)),
            timeout=aiohttp.ClientTimeout(total=_TIMEOUT_S),
        )
        # The first call loads the service's model and data. Warm it up so that clients do not time out.
        await self.call("ec2", "DescribeVpcs")

    async def stop(self) -> None:
        """Stop the server and remove its temporary files."""
        if self._http is not None:
            await self._http.close()
            self._http = None
        if self._processes is not None:
            await self._processes.terminate(self._name, grace_s=2.0)
            if self._external_processes is None:
                await self._processes.close()
            self._processes = None
        if self._folder is not None:
            shutil.rmtree(self._folder, ignore_errors=True)
            self._folder = None
        if self._dir is not None:
            if self._external_dir is None:
                shutil.rmtree(self._dir, ignore_errors=True)
            else:
                (self._dir / "images.json").unlink(missing_ok=True)
            self._dir = None

    async def reset(self) -> None:
        """Delete all resources."""
        assert self._http is not None
        async with self._http.post("/moto-api/reset") as response:
            response.raise_for_status()

    async def send(self, call: wire.AwsRequest) -> wire.AwsResponse:
        """Forward a call without pagination and return moto's raw reply."""
        assert self._http is not None
        call = paging.remove_pagination(call)
        if call.amended:
            call = wire.build_request(call.service, call.operation, call.params, call.region)
        headers = {k: v for k, v in call.headers.items() if k.lower() not in _HOP_HEADERS}
        async with self._http.request(call.method, call.path, data=call.body, headers=headers) as response:
            return wire.AwsResponse(response.status, dict(response.headers), await response.read())

    async def call(self, service: str, operation: str, **params: Any) -> dict[str, Any]:
        """Call an operation directly on moto and return the parsed result.

        Raises
        ------
        AwsFault
            moto answered with an error.
        """
        call = wire.build_request(service, operation, params, self.region)
        reply = self._reply_cache.get((operation, repr(params))) or await self.send(call)
        fault = wire.parse_error(call, reply)
        if fault is not None:
            raise fault
        if operation in _CACHED_OPERATIONS:
            self._reply_cache[operation, repr(params)] = reply
        return wire.parse_reply(call, reply)
