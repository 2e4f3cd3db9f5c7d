"""Registry of access methods, keyed by ``reach.by`` in a target file."""

from meshlab.live.access.endpoint import EndpointAccess
from meshlab.live.access.interface import AccessMethod
from meshlab.live.access.jump import JumpHostAccess
from meshlab.live.access.private import PrivateAccess
from meshlab.live.access.public import PublicAccess

ACCESS_METHODS: dict[str, type[AccessMethod]] = {
    "private": PrivateAccess,
    "public": PublicAccess,
    "jump": JumpHostAccess,
    "endpoint": EndpointAccess,
}
