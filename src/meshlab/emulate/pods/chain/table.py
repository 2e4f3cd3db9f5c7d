"""The emulated nodes of the registered chains. The containers of a chain without one are placeholders."""

from meshlab.emulate.pods.chain.calls import HttpReply
from meshlab.emulate.pods.chain.head import SyncState
from meshlab.emulate.pods.chain.interface import EmulatedChain
from meshlab.model.profiles import import_chain_modules

EMULATED_CHAINS: dict[str, EmulatedChain] = {
    role: module.CHAIN for role, module in import_chain_modules("meshlab.emulate.pods.chain").items()
}
CHAIN_BY_KIND = {client.kind: role for role, chain in EMULATED_CHAINS.items() for client in chain.clients}
CLIENT_BY_KIND = {client.kind: client for chain in EMULATED_CHAINS.values() for client in chain.clients}
CLIENT_BY_PROGRAM = {
    client.program: client
    for chain in EMULATED_CHAINS.values()
    for client in (*chain.clients, *chain.other_programs)
}


def handle_request(state: SyncState, method: str, path: str, body: bytes) -> HttpReply:
    """Respond to an HTTP request using the API of the node's blockchain."""
    path = path.partition("?")[0].rstrip("/") or "/"
    return EMULATED_CHAINS[state.chain.name].handle_request(state, method, path, body)
