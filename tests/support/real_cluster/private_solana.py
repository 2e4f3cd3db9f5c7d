"""A private Solana network for the test cluster: a validator outside the nodes, and an image of the same Agave."""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from support import needs
from support.clock import until
from support.real_cluster import programs
from support.real_cluster.images import Image

GOSSIP_PORT = 8001
SMALL_HOST_OPTIONS = ("--no-os-network-limits-test", "--no-poh-speed-test")
"""A test may not change the host's sysctls, and shares its processor."""
_PRODUCER_OPTIONS = (
    *SMALL_HOST_OPTIONS,
    f"--gossip-port={GOSSIP_PORT}",
    "--rpc-port=8899",
    "--log=-",
    "--full-rpc-api",
    "--allow-private-addr",
    "--no-xdp",
    "--no-wait-for-vote-to-start-leader",
    # A node cannot start from a downloaded genesis, and a snapshot appears 63 slots after its own.
    "--no-incremental-snapshots",
    "--snapshot-interval-slots=5",
)


def call(address: str, method: str, *parameters: object, run: Callable[..., str] = programs.run) -> dict:
    """Return the whole JSON-RPC reply; empty if there is none. `run` decides where the client runs."""
    request = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": parameters})
    options = ("-sf", "-m", "20", "-H", "Content-Type: application/json", "-d", request)
    return json.loads(run("curl", *options, f"http://{address}", check=False) or "{}")


@dataclass(frozen=True)
class Agave:
    """The programs agave-validator and solana-test-validator."""

    validator: Path
    test_validator: Path

    @classmethod
    def find(cls) -> Agave:
        names = ("agave-validator", "solana-test-validator")
        return cls(*(Path(needs.find_program(name) or needs.skip("Agave")) for name in names))

    def build_image(self) -> Image:
        """Return an image with the programs of the Dockerfile in docs/reference/chains.md."""
        files = {f"/usr/bin/{name}": programs.find(name) for name in ("curl", "jq")}
        return Image(files | {"/usr/local/bin/agave-validator": self.validator})

    def create_genesis(self, folder: Path) -> None:
        """Write a ledger and its validator's keys to `folder`."""
        command = [self.test_validator, "--ledger", folder, "--quiet"]
        last_file = folder / "vote-account-keypair.json"
        with _run(command, folder.with_suffix(".genesis.log")):
            until(lambda: last_file.exists() and last_file.stat().st_size, "the genesis", pause_s=0.1)

    @contextmanager
    def run_producer(self, folder: Path, address: str) -> Iterator[None]:
        """Run the only voting validator of the ledger in `folder`, on the caller's network."""
        vote_key = folder / "vote-account-keypair.json"
        command = [self.validator, "--ledger", folder, "--identity", folder / "validator-keypair.json"]
        command += ["--vote-account", vote_key, "--authorized-voter", vote_key, "--bind-address", address]
        with _run([*command, *_PRODUCER_OPTIONS], log := folder.with_suffix(".log")) as producer:

            def find_clock_threads() -> list[Path]:
                assert producer.poll() is None, log.read_text()[-3000:]
                threads = Path(f"/proc/{producer.pid}/task").iterdir()
                with suppress(OSError):  # A thread has ended.
                    return [path for path in threads if (path / "comm").read_text().startswith("solPohTick")]
                return []

            # The chain's clock falls behind for good if slots take more than 2.5 times as long as they should.
            until(find_clock_threads, "the thread that ends slots", pause_s=0.5)
            for thread in find_clock_threads():
                os.setpriority(os.PRIO_PROCESS, int(thread.name), -20)
            until(lambda: call(f"{address}:8899", "getIdentity"), "the producer's RPC", pause_s=0.5)
            yield


@contextmanager
def _run(command: list[str | Path], log_path: Path) -> Iterator[subprocess.Popen]:
    environment = {"HOME": str(log_path.parent)}
    with (
        log_path.open("w") as log,
        subprocess.Popen(command, env=environment, stdout=log, stderr=log) as process,
    ):
        try:
            yield process
        finally:
            process.kill()
