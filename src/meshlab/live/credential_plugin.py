"""Run the exec credential plugin of a kubeconfig (client.authentication.k8s.io/v1 and v1beta1)."""

import json
import math
import os
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

from meshlab.base.messages.call_log import log_call
from meshlab.base.parsing.coercion import as_mapping, as_mappings, as_string, dig
from meshlab.importers.snapshot.health import unix_time
from meshlab.live.kubernetes_transport import KubernetesError
from meshlab.live.secret import Secret

LOGIN_TIMEOUT_S = 300.0
"""Long enough for a login in a browser."""


class CredentialPlugin:
    """A plugin and the credential that it last returned.

    `settings` is the user's ``exec`` section and `cluster` is the ExecCredential's ``spec.cluster``. A relative
    command is resolved against `folder`.
    """

    def __init__(self, settings: dict[str, Any], folder: Path, cluster: dict[str, Any]) -> None:
        self._settings = settings
        self._cluster = cluster
        command = as_string(settings.get("command"))
        self._command = str(folder / command) if "/" in command or os.sep in command else command
        self.token = Secret("", name="token")
        self.key = Secret("", name="client key")
        self.certificate = ""
        # Unix time. 0 makes the plugin run before the next request; infinity means no expiry.
        self.expires_at = 0.0

    @property
    def expired(self) -> bool:
        """Whether the plugin has to run before the next request."""
        return time.time() >= self.expires_at

    def run(self) -> None:
        """Obtain a new credential. The plugin's prompts go to standard error, as with kubectl.

        Raises
        ------
        KubernetesError
            401: the plugin is missing or failed. Its output is never quoted.
        """
        output = self._execute()
        try:
            status = as_mapping(dig(json.loads(output), "status"))
        except ValueError:
            status = {}
        self.token = Secret(as_string(status.get("token")), name="token")
        self.key = Secret(as_string(status.get("clientKeyData")), name="client key")
        self.certificate = as_string(status.get("clientCertificateData"))
        if not self.token and not self.certificate:
            raise self._error("returned no credential")
        self.expires_at = unix_time(status.get("expirationTimestamp")) or math.inf

    def _execute(self) -> bytes:
        has_terminal = sys.stdin is not None and sys.stdin.isatty()
        interactive = has_terminal and self._settings.get("interactiveMode") != "Never"
        try:
            with log_call("kubernetes", "credential plugin", self._command) as call:
                process = subprocess.run(
                    [self._command, *map(str, self._settings.get("args") or ())],
                    env=self._build_environment(interactive),
                    stdin=None if interactive else subprocess.DEVNULL,
                    stdout=subprocess.PIPE,
                    timeout=LOGIN_TIMEOUT_S,
                    check=False,
                )
                call.status = f"exit code {process.returncode}"
        except subprocess.TimeoutExpired:
            raise self._error(f"did not finish within {LOGIN_TIMEOUT_S:g} s") from None
        except OSError as error:
            raise self._error(f"cannot be started ({error.strerror})") from None
        if process.returncode:
            raise self._error(f"exited with code {process.returncode}")
        return process.stdout

    def _build_environment(self, interactive: bool) -> dict[str, str]:
        spec: dict[str, Any] = {"interactive": interactive}
        if self._settings.get("provideClusterInfo"):
            spec["cluster"] = self._cluster
        request = {"apiVersion": self._settings.get("apiVersion"), "kind": "ExecCredential", "spec": spec}
        plugin_env = {
            str(variable.get("name")): str(variable.get("value"))
            for variable in as_mappings(self._settings.get("env"))
        }
        return {**os.environ, **plugin_env, "KUBERNETES_EXEC_INFO": json.dumps(request)}

    def _error(self, problem: str) -> KubernetesError:
        name = Path(self._command).name
        message = f"the credential plugin `{name}` {problem}"
        return KubernetesError(message, 401, "Unauthorized")
