"""The registry of workload profiles: software that meshlab can size, simulate in detail and deploy.

A workload selects a profile with `role`. Sizes and timings are rows under the profile's name in the data tables.
`meshlab.model.platform.profiles` has the profiles of software that meshlab analyses but does not deploy.
"""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, kw_only=True)
class Profile:
    """The sizing, timing and display settings of one kind of software. Durations are in seconds.

    Attributes
    ----------
    title, color
        Its name and badge colour in diagrams.
    mentions
        A regular expression for its name, or a client's, in free text.
    images
        The names of its server images, without registry, path or tag.
    network_patterns
        Regular expressions for a server's image and arguments. The first group of each names a blockchain network.
    shutdown
        The termination grace period that it needs.
    block_interval
        The time between blocks; 0 if it is not a blockchain.
    first_start, emulated_start
        The estimated time until a new real or emulated node answers RPC calls, with the HTTP method `rpc_method`.
    resync_parameter, resync_method, resync_effort
        The parameter that holds the duration of a sync from an empty disk, how it syncs, and what that involves.
    disk_advice
        The vendor's advice for a node that has a single data disk.
    """

    name: str
    title: str
    color: str
    mentions: str
    shutdown: float
    images: tuple[str, ...] = ()
    network_patterns: tuple[str, ...] = ()
    block_interval: float = 0.0
    first_start: float = 180.0
    emulated_start: float = 8.0
    rpc_method: str = "POST"
    resync_parameter: str = ""
    resync_method: str = ""
    resync_effort: str = ""
    disk_advice: str = ""

    @property
    def is_blockchain(self) -> bool:
        return self.block_interval > 0

    @property
    def is_managed(self) -> bool:
        """Whether meshlab has manifests and a detailed simulation model for this software."""
        return self.is_blockchain or self.name == "vault"


PROFILES = {
    profile.name: profile
    for profile in (
        Profile(
            name="vault",
            images=("vault", "vault-enterprise", "openbao"),
            title="Vault",
            color="#6b4c9a",
            mentions=r"\b(?:vault|openbao)\b",
            shutdown=10.0,
        ),
        Profile(
            name="solana",
            images=("solana", "agave", "solana-validator", "agave-validator", "jito-solana", "firedancer"),
            network_patterns=(r"entrypoint\d?\.(devnet|testnet)\.solana\.com",),
            title="Solana",
            color="#0d8a72",
            mentions=r"solana|agave",
            shutdown=120.0,
            block_interval=0.4,
            first_start=2700.0,  # It first downloads and unpacks a snapshot of 100 GB or more.
            emulated_start=15.0,
            resync_parameter="solana.resync",
            resync_method="from a snapshot that it downloads",
            resync_effort="hours from a snapshot, without the full history",
            disk_advice="separate disks for accounts and ledger",
        ),
        Profile(
            name="ethereum",
            images=("client-go", "geth", "reth", "op-reth", "nethermind", "besu", "erigon"),
            network_patterns=(
                r"(?<!\S)--(sepolia|holesky|hoodi|goerli|dev)(?:=true)?(?!\S)",
                r"(?<!\S)(?:--chain|--network|--networkid|--config(?=[= ][\w-]+(?!\S)))[= ](?:\S*/)?([\w.$(){}-]+)",
                r"(?<![^/])(op)-reth\b",
            ),
            title="Ethereum",
            color="#4f5fb5",
            mentions=r"ethereum|\b(?:go-ethereum|geth|reth|nethermind|besu|erigon)\b",
            shutdown=300.0,
            block_interval=12.0,
            resync_parameter="ethereum.resync",
            resync_method="using snap sync",
            resync_effort="a snap sync of many hours to days",
        ),
        Profile(
            name="tron",
            images=("java-tron", "tron-node"),
            network_patterns=(r"\b(nile|shasta|private)(?:[_-]?net)?[\w-]*\.conf\b",),
            title="Tron",
            color="#b3352f",
            mentions=r"\b(?:java-)?tron\b",
            shutdown=120.0,
            block_interval=3.0,
            rpc_method="GET",
            resync_parameter="tron.first-sync",
            resync_method="from genesis (a database snapshot avoids this)",
            resync_effort="a multi-terabyte snapshot download, or weeks without one",
        ),
    )
}
CHAINS = tuple(name for name, profile in PROFILES.items() if profile.is_blockchain)
"""The names of the blockchain profiles."""
MAIN_NETWORKS = ("", "mainnet", "mainnet-beta", "mainnet_archive", "1")
"""The names of the network that the bundled sizes of a blockchain describe."""


def is_managed_role(role: str | None) -> bool:
    """Return whether a workload's `role` names a profile that meshlab deploys."""
    return role in PROFILES and PROFILES[role].is_managed
