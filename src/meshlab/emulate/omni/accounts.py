"""Service accounts of Omni: who may call it, and the calls that make, renew and end them."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import UTC, datetime, timedelta
from typing import Any

from meshlab.emulate.talos.api.errors import Fault
from meshlab.live._generated import omni_management_pb2
from meshlab.live.omni.resources import ROLES
from meshlab.live.omni.signature import SERVICE_ACCOUNT_DOMAIN, ServiceAccount

management: Any = omni_management_pb2
ADMIN = "Admin"
LONGEST = timedelta(days=366)
PUBLIC = "-----BEGIN PGP PUBLIC KEY BLOCK-----"


class Accounts:
    """The part of ``management.ManagementService`` about service accounts (v1.10.4 ``grpc/serviceaccount.go``).

    Each has one role and one key: a renewed one ends the old one at once.

    Parameters
    ----------
    accounts
        The initial accounts, with the role Admin.
    """

    signed = True

    def __init__(self, accounts: Iterable[ServiceAccount]) -> None:
        self.keys = {account.identity: account.public_key for account in accounts}
        self.roles = dict.fromkeys(self.keys, ADMIN)

    async def CreateServiceAccount(self, request: Any, context: Any, identity: str) -> Any:
        role = self.roles[identity] if request.use_user_role else request.role
        if role not in ROLES:
            raise Fault("INVALID_ARGUMENT", f'unknown role to parse: "{role}"')
        who = _identity(request.name)
        if who in self.keys:
            raise Fault("ALREADY_EXISTS", f'service account "{who}" already exists')
        self.roles[who] = role
        return management.CreateServiceAccountResponse(
            public_key_id=self._keep(who, request.armored_pgp_public_key)
        )

    async def RenewServiceAccount(self, request: Any, context: Any, identity: str) -> Any:
        who = self._known(request.name)
        return management.RenewServiceAccountResponse(
            public_key_id=self._keep(who, request.armored_pgp_public_key)
        )

    async def ListServiceAccounts(self, request: Any, context: Any, identity: str) -> Any:
        import pysequoia

        reply = management.ListServiceAccountsResponse()
        for who, armored in sorted(self.keys.items()):
            certificate = pysequoia.Cert.from_bytes(armored.encode())
            key = {"id": certificate.fingerprint, "armored": armored}
            listed = reply.service_accounts.add(
                name=who.partition("@")[0], role=self.roles[who], pgp_public_keys=[key]
            )
            if certificate.expiration is not None:
                listed.pgp_public_keys[0].expiration.FromDatetime(certificate.expiration)
        return reply

    async def DestroyServiceAccount(self, request: Any, context: Any, identity: str) -> Any:
        from google.protobuf.empty_pb2 import Empty

        if _identity(request.name) == identity:
            raise Fault("INVALID_ARGUMENT", "destroying your own service account is not allowed")
        del self.keys[self._known(request.name)]
        return Empty()

    def _known(self, name: str) -> str:
        who = _identity(name)
        if who not in self.keys:
            raise Fault("NOT_FOUND", f'service account "{name}" not found')
        return who

    def _keep(self, who: str, armored: str) -> str:
        """Take a key that ends within a year; gives its id."""
        import pysequoia

        if not armored.lstrip().startswith(PUBLIC):
            raise Fault("INVALID_ARGUMENT", "not an armored PGP public key")
        try:
            certificate = pysequoia.Cert.from_bytes(armored.encode())
        except Exception:  # whatever the library says of a text from outside
            raise Fault("INVALID_ARGUMENT", "not a PGP public key") from None
        if certificate.expiration is None:
            raise Fault("INVALID_ARGUMENT", "PGP key has no expiration")
        if certificate.expiration - datetime.now(UTC) > LONGEST:
            raise Fault("INVALID_ARGUMENT", "PGP key lifetime is too long")
        self.keys[who] = armored
        return str(certificate.fingerprint)


def _identity(name: str) -> str:
    return name if "@" in name else f"{name}@{SERVICE_ACCOUNT_DOMAIN}"
