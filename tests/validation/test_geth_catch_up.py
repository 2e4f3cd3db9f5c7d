"""Two real geth nodes judge the catch-up model. Run with ``-s`` to see the predicted and measured times.

The nodes share a network namespace of their own. The test is their consensus client, over the Engine API. It tells
the follower only of the newest block, so the follower must fetch the missed ones from its peer.
The import rate is measured once, beforehand, so the load on the computer must stay constant.
"""

from __future__ import annotations

import json
import socket
import subprocess
import time
from contextlib import ExitStack
from pathlib import Path

import pytest

from meshlab.simulate.layers.chains import compute_catch_up_time, count_blocks
from meshlab.simulate.parameters import Parameters
from support import needs
from support.clock import until

pytestmark = pytest.mark.nightly

BLOCK_S = 1.0
HEALTH_LIMIT = 3
OUTAGES_S = (40, 70, 120)
"""geth does not dial a peer again within 35 s."""
ZERO_HASH = "0x" + "00" * 32
BEACON_ROOTS = "0x000F3df6D732807Ef1319fB7B8bB8522d0Beac02"
BURN_GAS = "0x5b5a63019bfcc01060005700"
"""Burns 3 of its 30 million gas. Every block calls the contract of EIP-4788, so no transactions are needed."""
FORKS = "homestead eip150 eip155 eip158 byzantium constantinople petersburg istanbul berlin london"
GENESIS = {
    "config": {
        "chainId": 1337,
        **{f"{fork}Block": 0 for fork in FORKS.split()},
        **dict.fromkeys(("terminalTotalDifficulty", "shanghaiTime", "cancunTime"), 0),
        "blobSchedule": {"cancun": {"target": 3, "max": 6, "baseFeeUpdateFraction": 3338477}},
    },
    "difficulty": "0x0",
    "gasLimit": hex(30_000_000),
    "alloc": {BEACON_ROOTS: {"balance": "0x0", "code": BURN_GAS}},
}


class Geth:
    def __init__(self, stack: ExitStack, prefix: list[str], folder: Path, port: int) -> None:
        command = [needs.find_program("geth") or needs.skip("geth"), f"--datadir={folder}"]
        genesis = folder.with_suffix(".json")
        genesis.write_text(json.dumps(GENESIS))
        subprocess.run([*command, "init", genesis], check=True, capture_output=True)
        command += ["--networkid=1337", "--syncmode=full", "--nodiscover", "--nat=none", "--cache=64"]
        command += [f"--port={port}", f"--authrpc.port={port + 100}"]
        log = stack.enter_context(folder.with_suffix(".log").open("w"))
        self.process = stack.enter_context(
            subprocess.Popen([*prefix, *command], stderr=log, start_new_session=True)
        )
        stack.callback(self.process.kill)
        connection = stack.enter_context(socket.socket(socket.AF_UNIX))
        until(lambda: connection.connect_ex(str(folder / "geth.ipc")) == 0, "geth to start", 60)
        self._stream = stack.enter_context(connection.makefile("rw"))

    def call(self, method: str, *params):
        print(
            json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": params}),
            file=self._stream,
            flush=True,
        )
        reply = json.loads(self._stream.readline())
        assert "error" not in reply, reply
        return reply["result"]

    def get_height(self) -> int:
        return int(self.call("eth_blockNumber"), 16)

    def choose_head(self, block_hash: str, attributes=None):
        state = {"headBlockHash": block_hash, "safeBlockHash": ZERO_HASH, "finalizedBlockHash": ZERO_HASH}
        return self.call("engine_forkchoiceUpdatedV3", state, attributes)

    def announce(self, block) -> None:
        self.call("engine_newPayloadV3", block, [], ZERO_HASH)
        self.choose_head(block["blockHash"])

    def produce(self):
        head = self.call("eth_getBlockByNumber", "latest", False)
        attributes = {
            "timestamp": hex(int(head["timestamp"], 16) + 1),
            "prevRandao": ZERO_HASH,
            "suggestedFeeRecipient": BEACON_ROOTS,
            "withdrawals": [],
            "parentBeaconBlockRoot": ZERO_HASH,
        }
        payload_id = self.choose_head(head["hash"], attributes)["payloadId"]
        block = self.call("engine_getPayloadV3", payload_id)["executionPayload"]
        self.announce(block)
        self.last_block = block
        return block


def measure_catch_up(producer: Geth, follower: Geth, outage_s: float) -> tuple[float, float]:
    """Cut the follower off. Return the seconds until it is healthy again, and its import rate in blocks per second."""
    peer = producer.call("admin_nodeInfo")["enode"]
    follower.call("admin_removePeer", peer)
    first_height, cut_at = follower.get_height(), time.monotonic()

    def produce_if_due():
        is_due = producer.get_height() - first_height + 1 <= (time.monotonic() - cut_at) / BLOCK_S
        return producer.produce() if is_due else None

    while producer.get_height() - first_height < outage_s / BLOCK_S:
        until(produce_if_due, "the next block", pause_s=0.05)
    assert (follower.get_height(), follower.call("admin_peers")) == (first_height, [])
    restored_at = time.monotonic()
    assert restored_at - cut_at < 1.1 * outage_s, "this computer is too busy to produce blocks on time"
    follower.call("admin_addPeer", peer)
    follower.announce(producer.last_block)
    imported_at = {}

    def is_within(limit: int) -> bool:
        if block := produce_if_due():
            follower.announce(block)
        if (height := follower.get_height()) > first_height:
            imported_at.setdefault(height, time.monotonic())
        return producer.get_height() - height <= limit

    until(lambda: is_within(HEALTH_LIMIT), "the follower to be healthy", pause_s=0.05)
    catch_up_s = time.monotonic() - restored_at
    low, high = min(imported_at), max(imported_at)
    until(lambda: is_within(0), "the follower to reach the head", pause_s=0.05)
    return catch_up_s, (high - low) / (imported_at[high] - imported_at[low])


def test_catch_up_time_follows_from_the_import_rate(tmp_path_factory) -> None:
    if not all(map(needs.find_program, ("unshare", "nsenter", "ip"))):
        needs.skip("unshare and ip")
    folder = tmp_path_factory.mktemp("geth")
    parameters = Parameters.defaults().with_value("ethereum.block-time", BLOCK_S, "the private chain")
    with ExitStack() as stack:
        isolate = ["unshare", "-rn", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
        producer = Geth(stack, isolate, folder / "a", 30303)
        join = ["nsenter", "--user", "--net", "--preserve-credentials", "-t", str(producer.process.pid)]
        follower = Geth(stack, join, folder / "b", 30304)
        _, rate = measure_catch_up(producer, follower, 40)
        ratios = []
        for outage_s in OUTAGES_S:
            lag = count_blocks(0, outage_s, "ethereum", parameters)
            predicted_s = compute_catch_up_time(lag, 0, "ethereum", parameters, rate)
            measured_s, actual_rate = measure_catch_up(producer, follower, outage_s)
            print(
                f"outage {outage_s} s: predicted {predicted_s:.1f} s at {rate:.1f} blocks/s, "
                f"measured {measured_s:.1f} s at {actual_rate:.1f} blocks/s"
            )
            ratios.append(measured_s / predicted_s)
    assert all(0.5 < ratio < 2 for ratio in ratios)
