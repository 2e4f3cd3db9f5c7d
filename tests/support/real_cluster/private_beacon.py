"""A private Ethereum network whose blocks come from a beacon node, its validator client and geth, all on the bridge."""

from __future__ import annotations

import json
import time
import urllib.request
from abc import ABC, abstractmethod
from pathlib import Path

from support.real_cluster import beacon_genesis
from support.real_cluster.cluster import RealCluster
from support.real_cluster.images import Image
from support.real_cluster.node import GATEWAY
from support.real_cluster.private_chain import CHAIN_ID, PrivateChain, wait_for_answer

PEER_PORT = 9000
_ENGINE_URL = "http://127.0.0.1:8551"
_PRODUCER_URL = "http://127.0.0.1:5052"
_PROGRAM = "node_modules/@chainsafe/lodestar/lib/index.js"
_NO_NATIVE_CRYPTO = "NODE_BACKEND=js"
"""It spares the build of bcrypto."""


def build_lodestar_image(lodestar: Path) -> Image:
    """`lodestar` is a folder from ``.ci/install-lodestar``. As in the official image, the entrypoint is the program."""
    files = {"/usr/local/bin/node": lodestar / "bin/node", "/usr/app/node_modules": lodestar / "node_modules"}
    return Image(files, ("node", f"/usr/app/{_PROGRAM}"), env=(_NO_NATIVE_CRYPTO,))


def fetch_from_producer(path: str) -> dict:
    with urllib.request.urlopen(_PRODUCER_URL + path, timeout=30) as reply:
        return json.load(reply)["data"]


class BeaconChain(PrivateChain, ABC):
    """Its `settings` let a workload with the same consensus client join it."""

    boot_option: str
    """The client's option for the record of its first peer."""

    def __init__(self, geth: Path, client: Path, cluster: RealCluster, folder: Path) -> None:
        super().__init__(geth, cluster, folder)
        self._client = client
        self._jwt_file = folder / "producer/geth/jwtsecret"

    @abstractmethod
    def _start_clients(self) -> None:
        """Start the beacon node and the validator client."""

    def _start_consensus(self) -> None:
        genesis_hash = bytes.fromhex(self.call("eth_getBlockByNumber", "0x0", False)["hash"][2:])
        beacon_genesis.write_network(self._folder, CHAIN_ID, genesis_hash, int(time.time()))
        self._start_clients()
        identity = wait_for_answer(lambda: fetch_from_producer("/eth/v1/node/identity"), "the beacon node")
        self.settings["files"] += [str(self._folder / "config.yaml"), str(self._folder / "genesis.ssz")]
        self.settings["consensus-args"] = {self.boot_option: identity["enr"]}


class LodestarChain(BeaconChain):
    """`client` is a folder from ``.ci/install-lodestar``."""

    boot_option = "--bootnodes"

    def _start_clients(self) -> None:
        folder = self._folder
        lodestar = ("/usr/bin/env", _NO_NATIVE_CRYPTO, self._client / "bin/node", self._client / _PROGRAM)
        # The network `dev` has no boot nodes.
        common = (
            *("--network=dev", "--preset=mainnet", f"--paramsFile={folder}/config.yaml"),
            f"--dataDir={folder}/lodestar",
        )
        self._start(
            "beacon",
            *(*lodestar, "beacon", *common, f"--genesisStateFile={folder}/genesis.ssz", "--eth1=false"),
            *(f"--jwt-secret={self._jwt_file}", f"--execution.urls={_ENGINE_URL}"),
            *(f"--enr.ip={GATEWAY}", f"--port={PEER_PORT}", "--rest.port=5052"),
            *("--sync.isSingleNode", "--network.allowPublishToZeroPeers"),
        )
        keys = f"--interopIndexes=0..{beacon_genesis.VALIDATORS - 1}"
        self._start("validator", *lodestar, "validator", *common, keys, f"--beaconNodes={_PRODUCER_URL}")


class LighthouseChain(BeaconChain):
    """`client` is the program."""

    boot_option = "--boot-nodes"

    def _start_clients(self) -> None:
        (self._folder / "deposit_contract_block.txt").write_text("0\n")
        beacon_genesis.write_keystores(self._folder / "lighthouse")
        common = (
            *(f"--testnet-dir={self._folder}", f"--datadir={self._folder}/lighthouse"),
            *(f"--suggested-fee-recipient=0x{'42' * 20}", "--logfile-max-number=0"),
        )
        self._start(
            "beacon",
            *(self._client, "beacon_node", *common, "--http", "--disable-upnp", "--enable-private-discovery"),
            *(f"--execution-jwt={self._jwt_file}", f"--execution-endpoint={_ENGINE_URL}"),
            *(f"--enr-address={GATEWAY}", f"--port={PEER_PORT}", f"--enr-udp-port={PEER_PORT}"),
        )
        self._start(
            "validator",
            *(self._client, "validator_client", *common, "--init-slashing-protection"),
            f"--beacon-nodes={_PRODUCER_URL}",
        )
