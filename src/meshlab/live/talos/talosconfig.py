"""Read, write and issue talosconfig files, which hold a client's endpoints and credentials."""

import base64
import binascii
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import timedelta

from meshlab.base.errors import MeshlabError
from meshlab.live import yaml_text
from meshlab.live.secret import Secret
from meshlab.live.talos import pki
from meshlab.live.talos.secrets_bundle import SecretsBundle, encode

ADMIN_ROLE = "os:admin"


class TalosconfigError(MeshlabError, ValueError):
    """A talosconfig cannot be read or lacks what is needed; never shows key material."""


@dataclass(frozen=True)
class Talosconfig:
    """One talosconfig context: endpoints, default nodes, the CA and the client certificate.

    A context from Omni has no certificates. Its endpoint is Omni, and `identity` signs each call for `cluster`.
    """

    context: str
    endpoints: tuple[str, ...]
    nodes: tuple[str, ...] = ()
    ca: str = ""
    certificate: str = ""
    key: Secret[str] = field(default_factory=lambda: Secret("", name="talosconfig key"))
    identity: str = ""
    cluster: str = ""

    @property
    def through_omni(self) -> bool:
        """Whether the machines are reached through Omni, and not at their own addresses."""
        return bool(self.identity)

    @classmethod
    def issue(
        cls,
        bundle: SecretsBundle,
        context: str,
        *,
        endpoints: Sequence[str] = (),
        nodes: Sequence[str] = (),
        roles: Sequence[str] = (ADMIN_ROLE,),
        lifetime: timedelta = pki.ADMIN_LIFETIME,
    ) -> Talosconfig:
        """Issue a client certificate (Ed25519, client use only) with the given roles and wrap it in a context."""
        client = pki.issue(bundle.os, usage="client", organizations=roles, lifetime=lifetime)
        return cls(
            context,
            tuple(endpoints),
            tuple(nodes),
            bundle.get_trusted_cas("os"),
            client.certificate,
            client.key,
        )

    def to_yaml(self) -> Secret[str]:
        """Write it as a talosconfig file that talosctl reads."""
        document = {
            "context": self.context,
            "contexts": {
                self.context: {
                    "endpoints": list(self.endpoints),
                    "nodes": list(self.nodes),
                    "ca": encode(self.ca),
                    "crt": encode(self.certificate),
                    "key": encode(self.key),
                }
            },
        }
        return Secret(yaml_text.dump(document), name="talosconfig")

    @classmethod
    def from_yaml(cls, text: Secret[str] | str, context: str | None = None) -> Talosconfig:
        """Read the named (or the current) context of a talosconfig.

        Raises
        ------
        TalosconfigError
            It is not a talosconfig, has no such context, or the context lacks a certificate.
        """
        try:
            document = yaml_text.load(text.reveal() if isinstance(text, Secret) else text)
        except ValueError as error:
            raise TalosconfigError(f"talosconfig: {error}") from None
        if not isinstance(document, Mapping) or not isinstance(document.get("contexts"), Mapping):
            raise TalosconfigError("talosconfig: no contexts")
        name = context or str(document.get("context") or "")
        entry = document["contexts"].get(name)
        if not isinstance(entry, Mapping):
            raise TalosconfigError(
                f"talosconfig: no context {name!r}; available: {sorted(map(str, document['contexts']))}"
            )
        for key in ("endpoints", "nodes"):
            hosts = entry.get(key) or []
            if not isinstance(hosts, list) or not all(isinstance(host, str) for host in hosts):
                raise TalosconfigError(f"talosconfig: {key} of context {name!r} must be a list of addresses")
        identity: object = entry
        for key in ("auth", "siderov1", "identity"):
            identity = identity.get(key) if isinstance(identity, Mapping) else None
        if identity and not entry.get("crt"):
            return cls(
                name,
                tuple(entry.get("endpoints") or ()),
                identity=str(identity),
                cluster=str(entry.get("cluster") or ""),
            )
        return cls(
            context=name,
            endpoints=tuple(entry.get("endpoints") or ()),
            nodes=tuple(entry.get("nodes") or ()),
            ca=_decode_pem(entry, name, "ca"),
            certificate=_decode_pem(entry, name, "crt"),
            key=Secret(_decode_pem(entry, name, "key"), name="talosconfig key"),
        )


def _decode_pem(entry: Mapping[str, object], context: str, field: str) -> str:
    value = entry.get(field)
    if not isinstance(value, str) or not value:
        raise TalosconfigError(f"talosconfig: context {context!r} has no {field}")
    try:
        return base64.b64decode(value, validate=True).decode()
    except binascii.Error, UnicodeDecodeError:
        raise TalosconfigError(
            f"talosconfig: {field} of context {context!r} is not base64-encoded PEM"
        ) from None
