"""Idempotency of retried calls, based on client tokens.

Source: EC2 API reference, "Ensuring idempotency": same token and same parameters give the first result;
other parameters give IdempotentParameterMismatch; the scope is the zone when RunInstances names one (or a
subnet), else the region; since January 2025 a repeat after termination gives IdempotentInstanceTerminated.
"""

import hashlib
import json
from dataclasses import dataclass
from typing import Any

from meshlab.emulate.aws.wire import AwsFault, AwsRequest

_MAX_TOKEN_LENGTH = 64


@dataclass(frozen=True)
class TokenBinding:
    """The parameter hash and the result of the first call with a token."""

    fingerprint: str
    result: dict[str, Any]


def hash_params(call: AwsRequest) -> str:
    """Return a one-way hash of the parameters that must be identical in a retry."""
    params = {k: v for k, v in call.params.items() if k not in ("ClientToken", "DryRun")}
    return hashlib.sha256(json.dumps(params, sort_keys=True, default=repr).encode()).hexdigest()


class ClientTokenStore:
    """The client tokens of successful calls. Failed calls do not consume their token."""

    def __init__(self) -> None:
        self._bindings: dict[tuple[str, str, str, str], TokenBinding] = {}
        """Keyed by (service, operation, zone or region, token)."""

    def lookup(self, call: AwsRequest, scope: str, fingerprint: str) -> TokenBinding | None:
        """Return the binding of the call's token, or None if the token is absent or new.

        Raises
        ------
        AwsFault
            IdempotentParameterMismatch, or the token is too long or not ASCII.
        """
        token = call.token
        if token is None:
            return None
        if len(token) > _MAX_TOKEN_LENGTH or not token.isascii():
            raise AwsFault(
                "InvalidParameterValue", f"Client token must be at most {_MAX_TOKEN_LENGTH} ASCII characters."
            )
        binding = self._bindings.get((call.service, call.operation, scope, token))
        if binding is not None and binding.fingerprint != fingerprint:
            raise AwsFault(
                "IdempotentParameterMismatch",
                "The client token you have provided is associated with a previous request with different "
                "parameters.",
            )
        return binding

    def bind(self, call: AwsRequest, scope: str, fingerprint: str, result: dict[str, Any]) -> None:
        """Store the result under the call's token, if it has one."""
        if call.token is not None:
            self._bindings[(call.service, call.operation, scope, call.token)] = TokenBinding(
                fingerprint, result
            )
