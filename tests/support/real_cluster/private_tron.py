"""A private Tron network for the test cluster: a witness outside the nodes, and an image of the same java-tron."""

from __future__ import annotations

import hashlib
import io
import json
import signal
import subprocess
import tarfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from support import needs
from support.clock import until
from support.real_cluster import programs
from support.real_cluster.images import Image

WITNESS = "TMVQGm1qAQYVdetCeGRRkTWYYrLXuHK2HC"
_WITNESS_KEY = f"{1:064x}"
NETWORK = f"""
node.p2p.version = 8484
node.discovery {{ enable = false, persist = false }}
node.minParticipationRate = 0
genesis.block {{
  timestamp = "0"
  parentHash = "{hashlib.sha256(b"meshlab").hexdigest()}"
  assets = [
    {{ accountName = Zion, accountType = AssetIssue, address = {WITNESS}, balance = "1000000000000" }}
    {{ accountName = Blackhole, accountType = AssetIssue, address = T9yD14Nj9j7xAB4dbGeiX9h8unkKHxuWwb, balance = "0" }}
  ]
  witnesses = [{{ address = {WITNESS}, url = "http://witness.example", voteCount = 1 }}]
}}
"""
"""What all its nodes have in common."""
JAVA_OPTIONS = (
    "-Dsun.net.spi.nameservice.provider.1=dns,sun -Dsun.net.spi.nameservice.nameservers=127.0.0.1"
    " -XX:TieredStopAtLevel=1 -Xverify:none"
)
"""java-tron asks public services for its address at every start, so Java 8 sends all name lookups to loopback."""


def call(address: str, path: str) -> dict:
    """Return the answer of an HTTP API; empty if there is none."""
    return json.loads(programs.run("curl", "-sf", "-m", "10", f"http://{address}{path}", check=False) or "{}")


def get_height(block: dict) -> int:
    return block.get("block_header", {}).get("raw_data", {}).get("number", 0)


@dataclass(frozen=True)
class JavaTron:
    """An unpacked distribution of java-tron, and a Java 8 runtime."""

    home: Path
    java_home: Path

    @classmethod
    def find(cls) -> JavaTron:
        programs = [needs.find_program(name) or needs.skip("java-tron") for name in ("FullNode", "java")]
        return cls(*(Path(program).resolve().parents[1] for program in programs))

    def build_image(self) -> Image:
        """Return an image with the paths and tools of the official one, in which only root can write to /java-tron."""
        files = {"/java-tron": self.home, "/usr/local/jre": self.java_home}
        files |= {f"/usr/bin/{name}": programs.find(name) for name in ("bash", "curl", "env", "jq")}
        # The runtime and LevelDB load these after the start.
        libraries = programs.run("/sbin/ldconfig", "--print-cache").split()
        for name in ("libdl.so.2", "libpthread.so.0", "librt.so.1", "libstdc++.so.6"):
            files[f"/lib/{name}"] = Path(next(path for path in libraries if path.endswith(f"/{name}")))
        return Image(files, env=("JAVA_HOME=/usr/local/jre", f"JAVA_TOOL_OPTIONS={JAVA_OPTIONS}"))

    @contextmanager
    def run(self, folder: Path, *arguments: str, java_options: str = "") -> Iterator[subprocess.Popen]:
        """Run a node in `folder`, on the caller's network. Its output goes to stdout.log there."""
        environment = {"PATH": programs.ENVIRONMENT["PATH"], "JAVA_HOME": str(self.java_home)}
        environment |= {"JAVA_TOOL_OPTIONS": JAVA_OPTIONS, "JAVA_OPTS": f"-Xmx1g {java_options}"}
        command = [self.home / "bin/FullNode", *arguments]
        with (
            (folder / "stdout.log").open("w") as log,
            subprocess.Popen(command, cwd=folder, env=environment, stdout=log, stderr=log) as node,
        ):
            try:
                yield node
            finally:
                node.kill()

    @contextmanager
    def run_witness(self, folder: Path) -> Iterator[subprocess.Popen]:
        settings = f'localwitness = ["{_WITNESS_KEY}"]\nblock.needSyncCheck = false\nstorage.db.directory = database\n'
        (folder / "witness.conf").write_text(
            f"{NETWORK}{settings}seed.node.ip.list = []\nnode.fastForward = []\n"
        )
        with self.run(folder, "--witness", "-c", "witness.conf") as witness:
            yield witness


def archive_database(witness: subprocess.Popen, folder: Path, height: int) -> bytes:
    """Return an archive like the official ones, once the witness in `folder` is past a height."""

    def is_past() -> bool:
        assert witness.poll() is None, (folder / "logs/tron.log").read_text()[-3000:]
        return (
            get_height(call("127.0.0.1:8090", "/wallet/getnowblock")) > height + 3
        )  # It writes them to disk later.

    until(is_past, "the witness's blocks", pause_s=1)
    buffer = io.BytesIO()
    witness.send_signal(signal.SIGSTOP)
    with tarfile.open(fileobj=buffer, mode="w:gz") as archive:
        archive.add(folder / "output-directory", "output-directory")
    witness.send_signal(signal.SIGCONT)
    return buffer.getvalue()
