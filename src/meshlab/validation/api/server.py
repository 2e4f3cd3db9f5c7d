"""A subprocess that runs the emulated API server on one member of a real etcd cluster.

    python -m meshlab.validation.api.server '{"etcd": "http://127.0.0.1:2379", "port": 6443, "folder": "..."}'

Certificates and keys are read from the folder. The process exits with its parent.
"""

import asyncio
import json
import sys
from dataclasses import asdict, dataclass
from pathlib import Path

from meshlab.emulate.kubernetes.server.apiserver import ApiServer, ServingTls


@dataclass(frozen=True)
class ServerProcessConfig:
    """The etcd member's URL, the port to serve on 127.0.0.1, and the certificate folder."""

    etcd: str
    port: int
    folder: str


def build_command(config: ServerProcessConfig) -> list[str]:
    return [sys.executable, "-P", "-m", "meshlab.validation.api.server", json.dumps(asdict(config))]


def write_tls_files(tls: ServingTls, folder: Path) -> None:
    """Write the certificates and keys, readable only by the current user."""
    folder.mkdir(parents=True, exist_ok=True, mode=0o700)
    file_contents = {
        "serving.crt": tls.certificate,
        "serving.key": tls.key,
        "clients.crt": tls.client_ca,
        "accounts.key": tls.service_account_key,
    }
    for name, content in file_contents.items():
        path = folder / name
        path.touch(mode=0o600)
        path.write_bytes(content)


def _read_tls_files(folder: Path) -> ServingTls:
    names = ("serving.crt", "serving.key", "clients.crt", "accounts.key")
    return ServingTls(*((folder / name).read_bytes() for name in names))


async def _serve(config: ServerProcessConfig) -> None:
    from meshlab.emulate.etcd.client import EtcdClient
    from meshlab.emulate.kubernetes.storage.etcd_store import EtcdStorage

    server = ApiServer(
        EtcdStorage(EtcdClient(config.etcd)), _read_tls_files(Path(config.folder)), port=config.port
    )
    await server.start()
    await asyncio.Event().wait()


def main() -> None:
    """Serve until killed, with the JSON configuration in the first argument."""
    asyncio.run(_serve(ServerProcessConfig(**json.loads(sys.argv[1]))))


if __name__ == "__main__":
    main()
