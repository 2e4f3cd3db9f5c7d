"""Client objects that the user passes to `bind` or `connect`, such as a boto3 session.

A system with such a client is called bound: meshlab uses that client instead of creating one from a target.
"""

import re
from dataclasses import dataclass
from typing import Any, NoReturn

from meshlab.live.secret import Secret

SYSTEMS = {"aws": "AWS", "talos": "Talos", "kubernetes": "Kubernetes", "vault": "Vault", "omni": "Omni"}
"""The display name of each system, keyed by the name of its `bind` argument."""

BOUND_VAULT_TOKEN: Secret[str] = Secret("", name="token of the bound Vault client")
"""Passed in place of a token to select the user's Vault client, whose own token is never copied."""

_USERINFO_PATTERN = re.compile(r"(?<=://)[^/\s]*@")


@dataclass(frozen=True, eq=False, repr=False)
class Clients:
    """The user's own clients. They are never modified, copied, closed or serialized.

    Attributes
    ----------
    aws : boto3.Session or None
    talos : Talosconfig or None
    kubernetes : kubernetes.client.ApiClient, KubeContext or None
    vault : hvac.Client or None
    omni : OmniClient, ServiceAccount or None
    """

    aws: Any = None
    talos: Any = None
    kubernetes: Any = None
    vault: Any = None
    omni: Any = None

    @property
    def systems(self) -> tuple[str, ...]:
        """The names of the systems that have a client."""
        return tuple(name for name in SYSTEMS if getattr(self, name) is not None)

    def __repr__(self) -> str:
        return f"Clients({', '.join(self.systems)})"

    def __copy__(self) -> Clients:
        return self

    def __deepcopy__(self, memo: object) -> Clients:
        return self

    def __reduce__(self) -> NoReturn:
        raise TypeError("bound clients hold credentials and cannot be pickled; pickle the unbound cluster")


def describe_unbound(system: str) -> str:
    """Return the message for a system that has no client."""
    return f"{SYSTEMS[system]} is not bound: pass {system}= to bind() or connect()"


def describe_client_error(system: str, error: BaseException) -> str:
    """Describe an exception from the user's client by its type only: its message may quote a credential."""
    return f"the {SYSTEMS[system]} client raised {type(error).__name__}; call it directly to see the message"


def without_userinfo(text: str) -> str:
    """Remove the user name and password from every URL in a text.

    Examples
    --------
    >>> without_userinfo("https://me:password@vault.example:8200")
    'https://vault.example:8200'
    """
    return _USERINFO_PATTERN.sub("", text)
