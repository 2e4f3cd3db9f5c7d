"""The registry of workload profiles. A new blockchain is added to `CHAINS`."""

from importlib import import_module
from importlib.util import find_spec
from types import ModuleType

from meshlab.model.profiles.ethereum import ETHEREUM
from meshlab.model.profiles.interface import Profile
from meshlab.model.profiles.solana import SOLANA
from meshlab.model.profiles.tron import TRON

CHAINS = {chain.name: chain for chain in (SOLANA, ETHEREUM, TRON)}
"""The blockchain profiles by role."""
CHAIN_BY_PROGRAM = {
    program: chain.name
    for chain in CHAINS.values()
    for program in (*chain.programs, *chain.consensus_programs)
}

_VAULT = Profile(
    name="vault",
    images=("vault", "vault-enterprise", "openbao"),
    title="Vault",
    color="#6b4c9a",
    mentions=r"\b(?:vault|openbao)\b",
    shutdown=10.0,
    server_commands=(r"(?:^|(?:vault|bao) +)server\b",),
    tool_commands=(r"(?:^|(?:vault|bao) +)(?:agent|proxy|operator|login)\b",),
)
PROFILES: dict[str, Profile] = {"vault": _VAULT, **CHAINS}


def is_managed_role(role: str | None) -> bool:
    """Return whether a workload's `role` names a profile that meshlab deploys."""
    return role in PROFILES and PROFILES[role].is_managed


def list_node_modes() -> list[str]:
    """Return the values of a workload's `mode`: the usual ones, and those that only one chain's profile has."""
    modes = ["full", "archive", "expiry", "lite", "validator", "rpc"]
    for chain in CHAINS.values():
        modes += [chain.deployment.mode, *chain.deployment.modes]
        for client in (*chain.deployment.containers, *chain.deployment.other_clients):
            modes += client.modes
    return list(dict.fromkeys(modes))


def import_chain_modules(package: str) -> dict[str, ModuleType]:
    """Import the modules of a package that are named after a chain, and return them by role.

    Log parsers and emulated nodes belong to higher layers, so a profile cannot refer to them.
    """
    return {role: import_module(f"{package}.{role}") for role in CHAINS if find_spec(f"{package}.{role}")}
