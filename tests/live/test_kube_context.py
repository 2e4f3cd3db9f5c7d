"""Kubeconfig files are resolved as kubectl resolves them, and no error quotes a credential."""

import os
import subprocess

import pytest
import yaml

from meshlab.emulate.processes.binaries import find
from meshlab.live.kube_context import load_context
from meshlab.live.kubernetes import KubernetesError
from meshlab.model import InputError

TOKEN = "do-not-show-this-token"


def kubeconfig(path, name="prod", port=1, cluster=(), **user):
    document = {
        "current-context": name,
        "clusters": [
            {"name": "shared", "cluster": {"server": f"https://127.0.0.1:{port}/k8s", **dict(cluster)}}
        ],
        "users": [{"name": name, "user": user}],
        "contexts": [{"name": name, "context": {"cluster": "shared", "user": name}}],
    }
    path.write_text(yaml.safe_dump(document))
    return path


def test_files_merge_like_kubectl(tmp_path, monkeypatch):
    files = [
        tmp_path / "missing",
        kubeconfig(tmp_path / "a", "staging", 1),
        kubeconfig(tmp_path / "b", "prod", 2),
    ]
    monkeypatch.setenv("KUBECONFIG", os.pathsep.join(map(str, files)))
    for context in ("", "prod"):
        view = [find("kubectl"), "config", "view", "--minify", f"--context={context}"]
        expected = yaml.safe_load(subprocess.check_output(view))
        actual = load_context(context=context)
        assert (actual.name, actual.server) == (
            expected["current-context"],
            expected["clusters"][0]["cluster"]["server"],
        )


def test_relative_token_file_is_reread(tmp_path):
    context = load_context(kubeconfig(tmp_path / "config", tokenFile="token"))
    for token in ("first", "second"):
        (tmp_path / "token").write_text(f"{token}\n")
        assert context.headers()["Authorization"] == f"Bearer {token}"


def test_no_token_is_sent_over_plain_http(tmp_path):
    file = kubeconfig(tmp_path / "config", cluster={"server": "http://127.0.0.1:1"}, token=TOKEN)
    assert "Authorization" not in load_context(file).headers()


@pytest.mark.parametrize(
    "settings",
    [
        {"client-certificate-data": f"{TOKEN}!"},
        {"client-certificate": TOKEN},
        {"auth-provider": {"config": {"id-token": TOKEN}}},
        {"cluster": {"server": TOKEN}},
        {"cluster": {"certificate-authority-data": "DATA+OMITTED"}},
        {"cluster": {"proxy-url": f"ftp://me:{TOKEN}@127.0.0.1:1"}},
    ],
)
def test_invalid_entry_reports_line_not_value(tmp_path, settings):
    with pytest.raises(InputError) as caught:
        load_context(kubeconfig(tmp_path / "config", **settings))
    assert caught.value.problems[0].line > 0
    assert TOKEN not in str(caught.value)


@pytest.mark.parametrize(
    "content", ["", f"token: *{TOKEN}", f"[{TOKEN}]", f"contexts: {{a: {{key: {TOKEN}}}}}"]
)
def test_invalid_file_content_is_not_quoted(tmp_path, content):
    (tmp_path / "config").write_text(content)
    with pytest.raises(InputError) as caught:
        load_context(tmp_path / "config")
    assert TOKEN not in str(caught.value)


@pytest.mark.parametrize(
    ("command", "script"), [("sh", f"echo {TOKEN}"), ("sh", "exit 3"), ("./absent", TOKEN)]
)
def test_failing_plugin_raises_unauthorized(tmp_path, command, script):
    context = load_context(kubeconfig(tmp_path / "config", exec={"command": command, "args": ["-c", script]}))
    with pytest.raises(KubernetesError) as caught:
        context.headers()
    assert caught.value.code == 401
    assert TOKEN not in str(caught.value)
