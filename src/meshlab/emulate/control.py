"""Client for the supervisor's control API: JSON over loopback HTTP, with a token from the state directory."""

import json
import urllib.error
import urllib.request
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from meshlab.live import private_file
from meshlab.model import LiveError, MeshlabError

CONTROL_FILE = "control.json"


class EmulatorNotRunningError(MeshlabError):
    """No emulated cluster is running in the state directory."""


@dataclass(frozen=True)
class SupervisorClient:
    """A client for the control API. Only the cluster's owner can read the saved token."""

    url: str
    token: str

    @classmethod
    def load(cls, state: Path) -> SupervisorClient:
        """Load the URL and token from a state directory.

        Raises
        ------
        EmulatorNotRunningError
            The control file is missing or invalid.
        """
        try:
            data = json.loads((state / CONTROL_FILE).read_text())
            return cls(data["url"], data["token"])
        except OSError, ValueError, KeyError:
            raise EmulatorNotRunningError(
                "no embedded cluster is running; start one with `meshlab emulate up`"
            ) from None

    def save(self, state: Path) -> None:
        private_file.write(state / CONTROL_FILE, json.dumps({"url": self.url, "token": self.token}))

    def call(self, path: str, body: dict[str, Any] | None = None, timeout: float = 60.0) -> dict[str, Any]:
        """Send a POST request, or GET if there is no body, and return the JSON response.

        Raises
        ------
        EmulatorNotRunningError
            The supervisor is unreachable.
        MeshlabError
            The supervisor rejected the request.
        """
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(
            self.url + path, data=data, headers={"Authorization": f"Bearer {self.token}"}
        )
        try:
            with urllib.request.urlopen(request, timeout=timeout) as response:
                payload: dict[str, Any] = json.load(response)
                return payload
        except urllib.error.HTTPError as error:
            with error:
                text = error.read().decode(errors="replace")
            if error.code == 400:
                raise MeshlabError(text) from None
            raise LiveError(f"the request to the emulator failed: {text}") from None
        except (urllib.error.URLError, ConnectionError, TimeoutError) as error:
            reason = getattr(error, "reason", error)
            raise EmulatorNotRunningError(
                f"the embedded cluster is not responding ({reason}); `meshlab emulate down` deletes it and its state"
            ) from None
