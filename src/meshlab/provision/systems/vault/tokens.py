"""Ask Vault which tokens it accepts, before a plan needs one and after a restore has replaced them."""

from contextlib import suppress

from meshlab.live.secret import Secret
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.state.secret_store import SecretStoreError
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.operations import connect_to_active


def is_accepted(context: OperationContext, pods: list[str], token: Secret[str] | None = None) -> bool:
    """Return whether `token`, or else the target's, is valid. Raise `StepFailed` if Vault has no leader."""
    with suppress(keys.TokenRejected), connect_to_active(context, pods, token) as client:
        return client.has_valid_token()
    return False


def find_token_problem(context: OperationContext, pods: list[str]) -> str:
    """Return why the target's token cannot be used, with the remedy.

    The result is empty if the token is valid, and also if Vault cannot be asked.
    """
    if not keys.has_token(context.target, context.secret_store):
        return keys.describe_rejection(context.target)
    try:
        with connect_to_active(context, pods) as client:
            return "" if client.has_valid_token() else keys.describe_rejection(context.target)
    except keys.TokenRejected as error:
        return str(error)
    except StepFailed, SecretStoreError:
        return ""


def find_valid_root_token(context: OperationContext, pods: list[str]) -> Secret[str] | None:
    """Return the root token in the secret store, unless it is revoked."""
    root = keys.get_current_keys(context.secret_store).root_token
    return root if is_accepted(context, pods, root) else None


def select_restored_token(context: OperationContext, pods: list[str]) -> Secret[str] | None:
    """Return the token with which to verify a restore: None for the target's, or else the root token.

    A snapshot has its own tokens. It lacks those created after it, and has those revoked after it.

    Raises
    ------
    TokenRejected
        The restored Vault accepts neither.
    """
    if is_accepted(context, pods):
        return None
    if root := find_valid_root_token(context, pods):
        return root
    raise keys.TokenRejected(
        "the snapshot is restored, and Vault now has only the tokens and logins of its time:"
        f" {keys.describe_rejection(context.target)}. Then repeat this command, which continues with the checks"
    )


def describe_restored_tokens(context: OperationContext, pods: list[str]) -> str:
    """Return a warning if a restore left the root token valid although the target does not use it."""
    if keys.uses_root_token(context.target) or not find_valid_root_token(context, pods):
        return ""
    if is_accepted(context, pods):
        return (
            "Vault's root token is valid in this snapshot; if you had revoked it, do so again (docs/vault.md)"
        )
    return (
        "the target's token is not valid in this snapshot, but Vault's root token is: follow 'Replace the root"
        " token' in docs/vault.md again"
    )
