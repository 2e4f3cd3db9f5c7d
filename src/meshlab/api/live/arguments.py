"""Validate the client arguments of `bind`. Errors name the type of a wrong value, never the value."""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from meshlab.base.errors import InputError, MeshlabError
from meshlab.base.parsing import read_text
from meshlab.live.secret import Secret


class BindError(MeshlabError, TypeError):
    """An argument of `bind` is missing or has the wrong type."""


def wrong_type_error(argument: str, value: object, expected: str) -> BindError:
    """Return the error for an argument of the wrong type."""
    kind = f"{type(value).__module__}.{type(value).__qualname__}".removeprefix("builtins.")
    return BindError(f"bind({argument}=...) takes {expected}, got {kind}")


def _is_instance(value: object, module: str, name: str) -> bool:
    """Check a type without importing its package: if there is an instance, it is already imported."""
    return module in sys.modules and isinstance(value, getattr(sys.modules[module], name))


def check_aws_session(value: object) -> Any:
    """Return the boto3 Session."""
    if value is None or _is_instance(value, "boto3", "Session"):
        return value
    raise wrong_type_error("aws", value, "a boto3.Session, such as boto3.Session(profile_name='prod')")


def is_kube_context(value: object) -> bool:
    """Return whether a value is the context of a kubeconfig."""
    return _is_instance(value, "meshlab.live.kube_context", "KubeContext")


def resolve_kubernetes_client(value: object) -> Any:
    """Return the context of a kubeconfig, or the ApiClient, also that of a CoreV1Api or DynamicClient."""
    if value is None or is_kube_context(value):
        return value
    file, context = value if isinstance(value, tuple) and len(value) == 2 else (value, None)
    if isinstance(file, str | os.PathLike | None) and isinstance(context, str | None):
        from meshlab.live.kube_context import load_context

        if "\n" in str(file) or str(file).startswith("{") or len(str(file)) > 1024:
            raise BindError("pass the path of the kubeconfig, not its content")
        return load_context(file, context)
    for candidate in (value, getattr(value, "api_client", None), getattr(value, "client", None)):
        if _is_instance(candidate, "kubernetes.client", "ApiClient"):
            return candidate
    expected = "the path of a kubeconfig, (path, context), or an ApiClient"
    raise wrong_type_error("kubernetes", value, expected)


def check_vault_client(value: object) -> Any:
    """Return the hvac Client."""
    if value is None or _is_instance(value, "hvac", "Client"):
        return value
    raise wrong_type_error("vault", value, "an hvac.Client, such as hvac.Client(url=..., token=...)")


def load_talosconfig(value: object) -> Any:
    """Return the Talosconfig, read from a path or a (path, context) pair."""
    if value is None:
        return None
    from meshlab.live.talos.talosconfig import Talosconfig, TalosconfigError

    if isinstance(value, Talosconfig):
        return value
    file, context = value if isinstance(value, tuple) and len(value) == 2 else (value, None)
    if not isinstance(file, (str, os.PathLike)) or not isinstance(context, (str, type(None))):
        raise wrong_type_error("talos", value, "the path of a talosconfig, or (path, context)")
    if "\n" in str(file) or len(str(file)) > 1024:
        raise BindError("bind(talos=...) takes the path of a talosconfig, not its content")
    path = Path(file).expanduser()
    hint = "talos= takes the file that talosctl uses, usually ~/.talos/config"
    text = Secret(read_text(path, hint=hint), name="talosconfig")
    try:
        return Talosconfig.from_yaml(text, context)
    except TalosconfigError as error:
        raise InputError.single(path, str(error), hint) from None


def resolve_omni_access(value: object, endpoint: str) -> tuple[Any, str]:
    """Return the OmniClient or ServiceAccount, and Omni's URL (default: `endpoint`)."""
    if value is None:
        return None, endpoint
    from meshlab.live.omni.client import OmniClient
    from meshlab.live.omni.signature import ServiceAccount

    if isinstance(value, OmniClient):
        return value, value.endpoint
    url, key = value if isinstance(value, tuple) and len(value) == 2 else (endpoint, value)
    if not isinstance(key, (str, ServiceAccount)) or not isinstance(url, str):
        raise wrong_type_error("omni", value, "a service account key, (url, key), or an OmniClient")
    if urlsplit(url).scheme not in ("https", "http", "grpc") or not urlsplit(url).hostname:
        raise BindError("bind(omni=...) needs Omni's URL: pass omni=('https://...', key)")
    try:
        return ServiceAccount.from_environment_value(key.strip()) if isinstance(key, str) else key, url
    except MeshlabError:
        raise BindError("bind(omni=...) takes a key as `omnictl serviceaccount create` prints it") from None
