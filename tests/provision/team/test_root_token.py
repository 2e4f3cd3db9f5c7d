"""The guide's command replaces the root token of a real server."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

import pytest

from meshlab.emulate.network.ports import free_port
from support.clock import until
from support.doc_snippets import run_script
from support.vault_servers import require_server_binary


@pytest.mark.long
@pytest.mark.parametrize("server", ["bao", pytest.param("vault", marks=pytest.mark.vendor)])
def test_only_the_new_token_and_orphans_remain(server, tmp_path, monkeypatch):
    program = str(require_server_binary(server))
    address = f"127.0.0.1:{free_port()}"
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("VAULT_ADDR", f"http://{address}")
    Path("credentials").mkdir()

    def call(token, command):
        monkeypatch.setenv("VAULT_TOKEN", token)
        result = subprocess.run([program, *command.split()], capture_output=True, text=True)
        return result.stdout if result.returncode == 0 else ""

    options = ["-dev", "-dev-no-store-token", "-dev-root-token-id=old", f"-dev-listen-address={address}"]
    with subprocess.Popen([program, "server", *options], stdout=subprocess.DEVNULL) as process:
        try:
            until(lambda: call("old", "token lookup"), "the server", pause_s=0.2)
            child, orphan = (call("old", f"token create -field token {flag}") for flag in ("", "-orphan"))
            run_script("credentials/admin.token", {"bao ": f"{program} "})
            new = Path("credentials/admin.token").read_text()
            assert [bool(call(token, "token lookup")) for token in ("old", child, orphan)] == [
                False,
                False,
                True,
            ]
            accessor = json.loads(call(orphan, "token lookup -format json"))["data"]["accessor"]
            assert accessor in call(new, "list auth/token/accessors")
            assert call(new, f"token revoke -accessor {accessor}")
            assert not call(orphan, "token lookup")
        finally:
            process.kill()
