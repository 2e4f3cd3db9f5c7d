"""`--debug` logs live calls without their secrets."""

from __future__ import annotations

import logging
import os
import threading
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer

import hvac
import pytest
from command_line import CliResult

from meshlab import reference
from meshlab.base.messages.call_log import DEBUG_ENV_VAR, enable_call_log, log_call

SECRET = "correct-horse"


class DenyingHandler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_error(403, SECRET)

    def log_message(self, *arguments: object) -> None:
        pass


@pytest.fixture
def url() -> Iterator[str]:
    with HTTPServer(("127.0.0.1", 0), DenyingHandler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


@pytest.fixture(autouse=True)
def reset_log() -> Iterator[None]:
    yield
    os.environ.pop(DEBUG_ENV_VAR, None)
    logging.getLogger("meshlab.calls").handlers.clear()
    logging.getLogger("meshlab.calls").setLevel(logging.NOTSET)


@pytest.mark.long
@pytest.mark.parametrize("command", ["--debug capacity", "capacity --debug", "capacity"])
def test_the_option_logs_calls(meshlab: Callable[..., CliResult], url: str, command: str) -> None:
    result = meshlab(
        *command.split(), "starter", "--prometheus", url, "--prometheus-header", f"X-Key:{SECRET}"
    )
    log = "\n".join(line for line in result.stderr.splitlines() if " debug: " in line)
    assert ("-> 403" in log) == ("--debug" in command)
    assert SECRET not in log


@pytest.mark.long
def test_calls_through_a_users_client_are_logged(url: str, caplog: pytest.LogCaptureFixture) -> None:
    enable_call_log()
    reference().bind(vault=hvac.Client(url, token=SECRET)).status()
    assert "vault GET /v1/sys/" in caplog.text
    assert SECRET not in caplog.text


def test_passwords_queries_and_error_messages_are_left_out(caplog: pytest.LogCaptureFixture) -> None:
    enable_call_log()
    address = f"https://user:{SECRET}@api.example/exec?command={SECRET}"
    with pytest.raises(TimeoutError), log_call("kubernetes", "GET", address):
        raise TimeoutError(SECRET)
    assert "https://api.example/exec -> TimeoutError" in caplog.text
    assert SECRET not in caplog.text
