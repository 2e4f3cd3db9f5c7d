"""Omni service accounts, and the calls that create, renew, list and destroy them."""

from collections.abc import Iterable
from datetime import UTC, datetime, timedelta
from typing import Any

from meshlab.emulate.talos.api.errors import TalosRpcError
from meshlab.live._generated import omni_management_pb2
from meshlab.live.omni.resources import ROLES
from meshlab.live.omni.signature import SERVICE_ACCOUNT_DOMAIN, ServiceAccount

management: Any = omni_management_pb2
ADMIN = "Admin"
MAX_KEY_LIFETIME = timedelta(days=366)
PUBLIC_KEY_HEADER = "-----BEGIN PGP PUBLIC KEY BLOCK-----"


class AccountService:
    """The service account methods of ``management.ManagementService`` (v1.10.4 ``grpc/serviceaccount.go``).

    Each account has one role and one key, so renewal revokes the old key immediately. The initial accounts have
    the Admin role.
    """

    signed = True
    """Calls must be signed by a service account."""

    def __init__(self, accounts: Iterable[ServiceAccount]) -> None:
        self.keys = {account.identity: account.public_key for account in accounts}
        self.roles = dict.fromkeys(self.keys, ADMIN)

    async def CreateServiceAccount(self, request: Any, context: Any, identity: str) -> Any:
        role = self.roles[identity] if request.use_user_role else request.role
        if role not in ROLES:
            raise TalosRpcError("INVALID_ARGUMENT", f'unknown role to parse: "{role}"')
        account_id = _to_identity(request.name)
        if account_id in self.keys:
            raise TalosRpcError("ALREADY_EXISTS", f'service account "{account_id}" already exists')
        self.roles[account_id] = role
        return management.CreateServiceAccountResponse(
            public_key_id=self._store_key(account_id, request.armored_pgp_public_key)
        )

    async def RenewServiceAccount(self, request: Any, context: Any, identity: str) -> Any:
        account_id = self._require_account(request.name)
        return management.RenewServiceAccountResponse(
            public_key_id=self._store_key(account_id, request.armored_pgp_public_key)
        )

    async def ListServiceAccounts(self, request: Any, context: Any, identity: str) -> Any:
        import pysequoia

        reply = management.ListServiceAccountsResponse()
        for account_id, armored in sorted(self.keys.items()):
            certificate = pysequoia.Cert.from_bytes(armored.encode())
            key = {"id": certificate.fingerprint, "armored": armored}
            entry = reply.service_accounts.add(
                name=account_id.partition("@")[0], role=self.roles[account_id], pgp_public_keys=[key]
            )
            if certificate.expiration is not None:
                entry.pgp_public_keys[0].expiration.FromDatetime(certificate.expiration)
        return reply

    async def DestroyServiceAccount(self, request: Any, context: Any, identity: str) -> Any:
        from google.protobuf.empty_pb2 import Empty

        if _to_identity(request.name) == identity:
            raise TalosRpcError("INVALID_ARGUMENT", "destroying your own service account is not allowed")
        del self.keys[self._require_account(request.name)]
        return Empty()

    def _require_account(self, name: str) -> str:
        account_id = _to_identity(name)
        if account_id not in self.keys:
            raise TalosRpcError("NOT_FOUND", f'service account "{name}" not found')
        return account_id

    def _store_key(self, account_id: str, armored: str) -> str:
        """Store a public key and return its fingerprint. The key must expire within a year."""
        import pysequoia

        if not armored.lstrip().startswith(PUBLIC_KEY_HEADER):
            raise TalosRpcError("INVALID_ARGUMENT", "not an armored PGP public key")
        try:
            certificate = pysequoia.Cert.from_bytes(armored.encode())
        except Exception:  # any parse error means invalid input
            raise TalosRpcError("INVALID_ARGUMENT", "not a PGP public key") from None
        if certificate.expiration is None:
            raise TalosRpcError("INVALID_ARGUMENT", "PGP key has no expiration")
        if certificate.expiration - datetime.now(UTC) > MAX_KEY_LIFETIME:
            raise TalosRpcError("INVALID_ARGUMENT", "PGP key lifetime is too long")
        self.keys[account_id] = armored
        return str(certificate.fingerprint)


def _to_identity(name: str) -> str:
    return name if "@" in name else f"{name}@{SERVICE_ACCOUNT_DOMAIN}"
