"""A controller can apply any export over any other, and an export never harms its folder."""

from __future__ import annotations

import json
import os
import re
import subprocess
from functools import cache

import pytest
import yaml
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from hypothesis import example, given
from hypothesis import strategies as st

import meshlab
from meshlab.live import yaml_text
from meshlab.live.target import Target
from meshlab.model import InputError
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.export.block_scalars import unfold_strings
from meshlab.provision.export.earlier import INDEX_FILE
from meshlab.provision.export.files import KUBERNETES_FILE, ExportContent, build_export
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.systems.kubernetes.objects import list_manifests
from support import needs
from support.chain_designs import build_pair
from support.exports import accept_no_backups, export_files, read_files, write_export

HARDENED = meshlab.load("hardened")
IMMUTABLE = {
    "StatefulSet": ("selector", "serviceName", "podManagementPolicy", "volumeClaimTemplates"),
    "PersistentVolume": ("local", "nodeAffinity", "claimRef"),
    "PersistentVolumeClaim": ("accessModes", "storageClassName", "resources"),
}
EXTRA_VOLUME = HARDENED.update("solana", extra_volumes=[{"name": "more", "size": "10GiB"}])
CHANGES = {
    "image": lambda: EXTRA_VOLUME.update("ethereum", image="ethereum/client-go:v1.17.99"),
    "volume": lambda: EXTRA_VOLUME.update("ethereum", storage="5TiB"),
    "extra volume": lambda: HARDENED.update("solana", extra_volumes=[{"name": "more", "size": "20GiB"}]),
    "Vault's volume": lambda: EXTRA_VOLUME.update("vault-server", storage="11GiB"),
    "move": lambda: EXTRA_VOLUME.add_machine("worker-9", like="worker-2").update(
        "ethereum", machines=["worker-5", "worker-9"]
    ),
    "removal": lambda: EXTRA_VOLUME.update("ethereum", machines=["worker-5"], replicas=1),
}
KUBECTL = """#!/bin/sh
case "$*" in
  "create secret generic "*)
    mkdir "$SECRETS/$4"
    for word; do case $word in --from-file=*) cp "${word#*=}" "$SECRETS/$4" ;; esac; done ;;
  *base64decode*) cat "$SECRETS/${3#secret/}/$(echo "$4" | cut -d '"' -f 2)" ;;
  "get "*" secret/"*) ls "$SECRETS/${3#secret/}" 2>/dev/null || true ;;
esac
"""
"""A cluster that has only Secrets, as folders."""


def index(text):
    return {(item["kind"], item["metadata"]["name"]): item for item in yaml_text.load_all(text)}


@cache
def export_first():
    return export_files(accept_no_backups(EXTRA_VOLUME.topology), Target.live())


def list_planned(cluster):
    """Return the objects that release 0.6 exported."""
    return list_manifests(plan_bringup(cluster.topology, Target.live(), compare_live=False).steps)


@pytest.mark.parametrize("change", CHANGES)
def test_an_export_to_a_new_folder_restarts_nothing_and_keeps_immutable_fields(change):
    before = index(export_first()[KUBERNETES_FILE])
    after = index(export_files(CHANGES[change]().topology, Target.live())[KUBERNETES_FILE])
    assert after != before
    for (kind, name), old in before.items():
        if kind in IMMUTABLE:
            new = after.get((kind, name), old)
            assert [new["spec"].get(key) for key in IMMUTABLE[kind]] == list(
                map(old["spec"].get, IMMUTABLE[kind])
            )
            assert old["metadata"]["annotations"]["kustomize.toolkit.fluxcd.io/prune"] == "disabled"
            assert "Prune=false" in old["metadata"]["annotations"]["argocd.argoproj.io/sync-options"]
    strategies = [
        item["spec"]["updateStrategy"] for (kind, _), item in after.items() if kind == "StatefulSet"
    ]
    assert {strategy["type"] for strategy in strategies} == {"OnDelete"}


def test_the_claims_of_an_earlier_release_keep_their_sizes():
    earlier = list_planned(EXTRA_VOLUME)
    grown = CHANGES["extra volume"]().update("ethereum", storage="5TiB")
    after = index(
        build_export(grown.topology, Target.live(), earlier=ExportContent(objects=earlier)).files[
            KUBERNETES_FILE
        ]
    )
    for (kind, name), old in index(yaml_text.dump_all(earlier)).items():
        for key in IMMUTABLE.get(kind, ()):
            assert after[kind, name]["spec"].get(key) == old["spec"].get(key)


@pytest.mark.parametrize("url", ["https://bob:word@files.example/a.tgz", "https://files.example/a.tgz?sig=1"])
def test_a_url_with_a_secret_is_refused(url):
    cluster = HARDENED.update("tron", initial_data={"url": url, "checksum": "md5:" + "0" * 32})
    with pytest.raises(CannotPlan, match="initial-data"):
        export_files(cluster.topology, Target.live())


def test_a_redacted_patch_gets_a_warning_and_git_ignores_the_secrets_of_the_commands(tmp_path):
    (tmp_path / ".gitignore").write_text("mine")
    topology = meshlab.load(
        build_pair().to_dict() | {"patches": [{"machine": {"env": {"GOGC": "50"}}}]}
    ).topology
    for _ in range(2):
        [warning] = write_export(topology, "direct", tmp_path).warnings
    assert "REDACTED" in warning and warning in (tmp_path / "README.md").read_text()
    patterns = (tmp_path / ".gitignore").read_text().splitlines()
    assert {"mine", "/secrets.yaml", "/talosconfig", "/*.config.yaml"} <= set(patterns)
    assert len(set(patterns)) == len(patterns)


def test_prepare_creates_each_secret_once_in_the_format_of_its_client(tmp_path):
    if not needs.find_program("openssl"):
        needs.skip("openssl")
    (tmp_path / "kubectl").write_text(KUBECTL)
    (tmp_path / "kubectl").chmod(0o755)
    (tmp_path / "operate.sh").write_text(export_first()["operate.sh"])
    for name in ("secrets", "temporary"):
        (tmp_path / name).mkdir()
    secrets = tmp_path / "secrets"
    environment = {"PATH": f"{tmp_path}{os.pathsep}{os.environ['PATH']}", "SECRETS": str(secrets)}
    environment["TMPDIR"] = str(tmp_path / "temporary")

    def prepare():
        subprocess.run(["sh", "operate.sh", "prepare"], cwd=tmp_path, env=environment, check=True)
        return {path.relative_to(secrets).as_posix(): path.read_bytes() for path in secrets.glob("*/*")}

    files = prepare()
    assert prepare() == files and not any((tmp_path / "temporary").iterdir())
    mounted = set(re.findall(r"secretName: (\S+)", export_first()[KUBERNETES_FILE]))
    assert {name.partition("/")[0] for name in files} == mounted | {"vault-ca"}
    assert len(bytes.fromhex(files["ethereum-jwt/jwt.hex"].decode())) == 32
    pairs = {bytes(json.loads(files[f"solana-{number}-identity/identity.json"])) for number in (0, 1)}
    assert len(pairs) == 2
    for pair in pairs:
        assert Ed25519PrivateKey.from_private_bytes(pair[:32]).public_key().public_bytes_raw() == pair[32:]
    certificate = x509.load_pem_x509_certificate(files["vault-tls/tls.crt"])
    certificate.verify_directly_issued_by(x509.load_pem_x509_certificate(files["vault-tls/ca.crt"]))
    names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert "vault-2.vault-internal.vault.svc.cluster.local" in names.get_values_for_type(x509.DNSName)


def test_no_file_has_a_folded_string_and_the_readme_has_no_json():
    for name, text in export_first().items():
        if name.endswith(".yaml"):
            scalars = (
                event for event in yaml.parse(text, yaml.CSafeLoader) if isinstance(event, yaml.ScalarEvent)
            )
            assert {event.style for event in scalars if "\n" in event.value} <= {"|"}
    assert "inline: |" in export_first()["omni-template.yaml"]
    assert '{"' not in export_first()["README.md"]


@given(st.lists(st.text(" \t\n\r#-:|'\"aé\U0001f600\x85\u2028\ufeff", max_size=8), min_size=2, max_size=2))
@example(["a \n\tb\n\n", "  a\n "])
def test_block_scalars_keep_every_value(texts):
    first, second = texts
    documents = [{"é": [first, {"key": second, "list": [[first]]}], first: second}, {"last": first}]
    assert list(yaml.safe_load_all(unfold_strings(yaml_text.dump_all(documents)))) == documents


def test_only_unedited_generated_files_are_removed(tmp_path):
    folder = tmp_path / "export"
    (folder / "talos").mkdir(parents=True)
    own = dict.fromkeys(("notes.md", "kustomization.yaml", "talos/own.yaml"), "mine")
    for name, text in own.items():
        (folder / name).write_text(text)
    topology = meshlab.reference().topology
    write_export(topology, "direct", folder)
    own["talos/worker-1.yaml"] = "edited"
    (folder / "talos/worker-1.yaml").write_text("edited")
    checked_out = folder / "talos/worker-2.yaml"
    checked_out.write_bytes(checked_out.read_bytes().replace(b"\n", b"\r\n"))

    written = write_export(topology, "omni", folder, base=topology)
    assert {name: (folder / name).read_text() for name in own} == own
    found = {path.relative_to(folder).as_posix() for path in folder.rglob("*") if path.is_file()}
    assert found == {*written.files, *own, INDEX_FILE}
    assert any("talos/worker-1.yaml" in warning for warning in written.warnings)


@pytest.mark.parametrize("name", ["README.md", "kubernetes.yaml", "aws.tf.json", "prometheus/scrape.yaml"])
def test_a_file_of_the_user_is_replaced_only_with_consent_and_a_backup(tmp_path, name):
    (tmp_path / name).parent.mkdir(exist_ok=True)
    (tmp_path / name).write_text("mine")
    topology = build_pair().topology
    with pytest.raises(InputError, match=name):
        write_export(topology, None, tmp_path)
    assert list(read_files(tmp_path).values()) == [b"mine"]

    write_export(topology, None, tmp_path, overwrite=True)
    assert (tmp_path / name).read_text() != "mine" and b"mine" in read_files(tmp_path).values()
