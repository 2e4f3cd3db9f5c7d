"""A private Ethereum chain for the test cluster: a geth that produces blocks, and images whose geth follows it.

Threads of the test stand in for the consensus clients, because Lighthouse cannot start without its checkpoint server.
They call the Engine API through each geth's IPC socket. Every replica executes and stores every block itself.
"""

from __future__ import annotations

import json
import os
import socket
import subprocess
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from support.clock import until
from support.real_cluster import programs
from support.real_cluster.cluster import RealCluster
from support.real_cluster.images import Image

BLOCK_INTERVAL_S = 1.0
NO_PEERS = ("GETH_NODISCOVER=true", "GETH_MAXPEERS=0", "GETH_NAT=none")
FAKE_LIGHTHOUSE = """#!/bin/sh
mkdir -p /tmp/eth/v1/node
touch /tmp/eth/v1/node/version
trap 'exit 0' TERM
httpd -f -p 5052 -h /tmp &
wait
"""
"""It only answers the startup probe."""
_SETTINGS = (*NO_PEERS, "GETH_CACHE=64", "GETH_NETWORKID=1337", "GETH_SYNCMODE=full")
_FORKS = "homestead eip150 eip155 eip158 byzantium constantinople petersburg istanbul berlin london"
_ZERO_HASH = "0x" + "0" * 64


def build_lighthouse_image(folder: Path) -> Image:
    lighthouse = folder / "lighthouse"
    lighthouse.write_text(FAKE_LIGHTHOUSE)
    lighthouse.chmod(0o755)
    return Image({"/usr/local/bin/lighthouse": lighthouse})


@contextmanager
def _connect(data_folder: Path) -> Iterator[Callable]:
    """Yield a function that makes JSON-RPC calls to the geth with this data folder."""
    descriptor = os.open(data_folder, os.O_RDONLY)  # The folder's path is too long for a socket address.
    with socket.socket(socket.AF_UNIX) as connection:
        try:
            connection.settimeout(10)
            connection.connect(f"/proc/self/fd/{descriptor}/geth.ipc")
        finally:
            os.close(descriptor)
        with connection.makefile() as replies:

            def call(method, *parameters):
                request = {"jsonrpc": "2.0", "id": 1, "method": method, "params": parameters}
                connection.sendall(json.dumps(request).encode())
                return json.loads(replies.readline())["result"]

            yield call


def _choose_head(block_hash: str) -> dict:
    return {"headBlockHash": block_hash, "safeBlockHash": _ZERO_HASH, "finalizedBlockHash": _ZERO_HASH}


def _import_block(call: Callable, block: dict) -> None:
    if call("engine_newPayloadV2", block)["status"] == "VALID":
        call("engine_forkchoiceUpdatedV2", _choose_head(block["blockHash"]), None)


class PrivateChain:
    """The chain's `blocks`, and the `storage_path` under which each node's replica gets them."""

    def __init__(self, geth: Path, cluster: RealCluster, folder: Path) -> None:
        self.blocks: list[dict] = []
        self.storage_path = f"/var/local/{uuid.uuid4().hex}"
        self._geth = geth
        self._cluster = cluster
        self._folder = folder
        self._genesis = folder / "genesis.json"
        self._stop = threading.Event()

    def build_image(self, *environment: str) -> Image:
        files = {"/usr/local/bin/geth": self._geth, "/genesis.json": self._genesis}
        return Image(files, ("geth",), env=(*_SETTINGS, "GETH_OVERRIDE_GENESIS=/genesis.json", *environment))

    def get_volume(self, node: str) -> Path:
        return self._cluster.nodes[node].path(f"{self.storage_path}/ethereum")

    @contextmanager
    def run(self) -> Iterator[PrivateChain]:
        config = {f"{fork}Block": 0 for fork in _FORKS.split()}
        config |= {"chainId": 1337, "shanghaiTime": 0, "terminalTotalDifficulty": 0}
        self._genesis.write_text(
            json.dumps({"config": config, "difficulty": "0", "gasLimit": "30000000", "alloc": {}})
        )
        for node in self._cluster.nodes:
            self.get_volume(node).mkdir(parents=True)
        environment = programs.ENVIRONMENT | dict(setting.split("=") for setting in _SETTINGS)
        options = ["--datadir", self._folder / "producer", "--override.genesis", self._genesis]
        command = [self._geth, *options, "--port=0", "--authrpc.port=0", "--verbosity=2"]
        threads = [threading.Thread(target=self._repeat, args=(self._produce, BLOCK_INTERVAL_S))]
        threads += [
            threading.Thread(target=self._repeat, args=(lambda node=node: self._feed(node), 0.25))
            for node in self._cluster.nodes
        ]
        with subprocess.Popen(command, env=environment) as producer:
            try:
                for thread in threads:
                    thread.start()
                until(lambda: self.blocks, "the first block", pause_s=0.2)
                yield self
            finally:
                self._stop.set()
                for thread in threads:
                    thread.join()
                producer.terminate()

    def _repeat(self, action: Callable[[], None], interval_s: float) -> None:
        while not self._stop.wait(interval_s):
            with suppress(OSError, ValueError, KeyError):  # The client is not running, or is stopping.
                action()

    def _produce(self) -> None:
        with _connect(self._folder / "producer") as call:
            head = call("eth_getBlockByNumber", "latest", False)
            attributes = {
                "timestamp": hex(max(int(time.time()), int(head["timestamp"], 16) + 1)),
                "prevRandao": _ZERO_HASH,
                "suggestedFeeRecipient": "0x" + "0" * 40,
                "withdrawals": [],
            }
            payload = call("engine_forkchoiceUpdatedV2", _choose_head(head["hash"]), attributes)["payloadId"]
            block = call("engine_getPayloadV2", payload)["executionPayload"]
            _import_block(call, block)
            self.blocks[int(head["number"], 16) :] = [block]

    def _feed(self, node: str) -> None:
        with _connect(self.get_volume(node) / "geth") as call:
            for block in self.blocks[int(call("eth_blockNumber"), 16) :]:
                _import_block(call, block)
