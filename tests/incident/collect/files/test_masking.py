"""Test that masking hides secrets, leaves similar text alone and preserves byte offsets."""

from __future__ import annotations

import base64
import cProfile
import gc
import json
import random
import re
from collections import Counter
from itertools import permutations

import pytest
import yaml
from hypothesis import given, settings
from hypothesis import strategies as st

from fakes.repeated_pieces import REPEATED_PIECES
from meshlab.base.masking.text import mask_argument, mask_text
from meshlab.incident.collect.files.masking import stream as module
from meshlab.incident.collect.files.masking.stream import mask_secrets

KEY = "-----BEGIN EC PRIVATE KEY-----\nMHcCAQEEIBq3pT9d\nm2Zt0A==\n-----END EC PRIVATE KEY-----\n"
CERTIFICATE = "-----BEGIN CERTIFICATE-----\nMIIBxTCCAWugAwIB\n-----END CERTIFICATE-----\n"
SECRET = {"apiVersion": "v1", "data": {"pin": "MTIzNA=="}, "kind": "Secret", "metadata": {"name": "a"}}
KEY_BYTES = list(random.Random(0).randbytes(64))
BASE58_KEY = "".join(
    random.Random(0).choices("123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz", k=88)
)
SHARE = base64.b64encode(random.Random(0).randbytes(33)).decode()


def encode_base64(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def mask(text: str, counts: Counter[str] | None = None) -> str:
    data = text.encode()
    out = b"".join(mask_secrets([data], Counter() if counts is None else counts))
    assert len(out) == len(data)
    return out.decode()


# Secrets are marked with « and ».
SECRETS = {
    "PEM": f"{KEY[:31]}«{KEY[31:57]}»{KEY[57:]}",
    "PEM in a line of JSON": '{"key":"-----BEGIN PRIVATE KEY-----«\\nMC4CAQ\\n»-----END PRIVATE KEY-----\\n","id":7}',
    "PEM that is cut": f"-----BEGIN PRIVATE KEY-----\n«{'MC4CAQAw' * 8}\nMC4CAQ»",
    "talosconfig": f"    crt: {encode_base64(CERTIFICATE)}\n    key: «{encode_base64(KEY)}»\n",
    "a certificate and its key": f"tls.pem: «{encode_base64(CERTIFICATE + KEY)}»\n",
    "kubeconfig": "  user:\n    token: «k3s-abc»\n    client-certificate-data: abc\n",
    "machine configuration": "cluster:\n    id: abc\n    secret: «b0ZvaTFvbjJ4Z2RXcVpjRXZkQlNYbzVHZz09»\n",
    "encryption": "    secretboxEncryptionSecret: «Zm9vYmFyYmF6cXV4»\n",
    "WireGuard": "wireguard: {privateKey: «aGVsbG8gd29ybGQgaGVsbG8gd29ybGQgaGVsbG8gd28=»}\n",
    "registry": '"auth":"«YWRtaW46aHVudGVyMg==»","identityToken":"«abc»"',
    "kernel command line": "siderolink.api=https://omni.example.org?jointoken=«w7uVu» console=ttyS0",
    "Vault": "login ok hvs.«CAESIJzW8sd7f6sd87f6s8d7» renewed",
    "AWS": '{"accessKeyId":"AKIA«Q3EGRIFZ7XBGT5P2»","SecretAccessKey":"«8Jk/2m+dHq»","x":1}',
    "AWS, as its console gives it": "id,secret\nAKIA«Q3EGRIFZ7XBGT5P2,8Jk/2mdHqT9pLw3sV5xYb1nC7rF4gK6jM0zAeU+d»\n",
    "header": "curl -H 'Authorization: Bearer «0a1b2c3d4e5f6a7b»' https://x",
    "JSON web token": "got «eyJhbGciOiJFUzI1NiJ9.eyJpc3MiOiJrOHMifQ.c2ln» from a pod",
    "address": "dial postgres://vault:«hunter2»@db-1:5432/vault failed",
    "option": "running --password=«hunter2» --verbose",
    "passphrase of several words": "  passphrase: «correct horse battery staple» # of the disk\n  provider: luks2\n",
    "text of several lines": "a:\n- token: |-\n    «abc»\n\n    «def ghi»\n  user: b\n",
    "quotes": '{"password": "«a\\"b»", "user": "x"}',
    "JSON in JSON": '{"msg":"{\\"password\\":\\"«hunter2»\\",\\"a\\":1}"}',
    "environment": "- name: DB_PASSWORD\n  value: «hunter2»\n- name: MODE\n  value: fast\n",
    "environment in JSON": '{"name": "API_TOKEN",\n "value": "«abc»"}, {"name":"MODE","value":"fast"}',
    "unseal keys": "Unseal Key 1: «q83vEjRWeJCrze8SNFZ4kKvN»\nInitial Root Token: «s.8dQ2kPzR5vXw1nLm4tYb7cHf»\n",
    "Secret, as kubectl sorts it": "data:\n  pin: «MTIzNA==»\n  user: «YQ==»\nkind: Secret\ntype: Opaque\n",
    "Secret, as people write it": "kind: Secret\nmetadata:\n  name: a\nstringData:\n  a: |\n    «pin» «1»\n  b: «2»\n",
    "Secret in a list": "- data:\n    pin: «MTIzNA==»\n  kind: Secret\n- data:\n    mode: ipvs\n  kind: ConfigMap\n",
    "Secret in a template": "{{- if a }}\ndata:\n  pin: «1234»\nmetadata:\n  name: {{ a }}-b\nkind: Secret # shop\n",
    "item of a SecretList that is cut": '"a"},"data":{"pin":"«MTIzNA==»"},"type":"Opaque"},{"meta',
    "Solana key pair": f'cannot load «{BASE58_KEY}»: {{"msg":"bad key\\n«{BASE58_KEY}»"}}',
    "key pair after signatures": f'signatures: ["{BASE58_KEY}", "{BASE58_KEY}"], "«{BASE58_KEY}»"',
    "list of key pairs": f'signers: ["«{BASE58_KEY}»", "«{BASE58_KEY}»"]',
    "piped share": f"echo «{SHARE}» | vault write sys/unseal key=-\n",
    "share piped to a pod": f"printf '%s' '«{SHARE}»' \\\n  | kubectl exec -i bao-0 -- bao write sys/unseal key=-\n",
    "piped KV value": 'echo -n "«hunter2»" | base64 | vault kv put secret/app db=-\n',
    "share in a here-string": f'vault write sys/unseal key=- <<< "«{SHARE}»"\n',
    "share in a here-document": f"bao write sys/rekey/update key=- <<EOF\n«{SHARE}»\nEOF\n",
    "value before its name": 'env [{"value": "«hunter»", "name": "DB_PASSWORD"}, {"value": "a", "name": "MODE"}]',
    "values of an ACL": 'deny if { hdr(authorization) -i "Bearer «one»" «two» } { src 10.0.0.1 } # three\n',
    "literal among variables": '  secure_link_md5 "$secure_link_expires$uri «pinkElephant9»";\n',
    "struct of Go": "config: {Host:db Port:5432 User:rpc Password:«correct horse» SSL:true}\n",
    "captured header": '9/9/0/0/0 0/0 {rpc.example|«5f4dcc3b5aa765d61d8327deb882cf99»|curl/8.5} "GET /"\n',
    "reply in Slack": '[{"text": "what is the ipmi password?", "user": "U01AB2"},\n {"text": "«Calvin#4471»"}]',
    "tokens with short runs": "got «dz0wf31-mh_t8mi7qyq73zsslh--w» and GR1348941«CO-iWqKX-D3ZZvYFNXn-»",
    "short name of a password": '{"user":"a","pw":"«hunter»"}',
    "Secret in JSON": json.dumps(SECRET, indent=4).replace("MTIzNA==", "«MTIzNA==»"),
    "Secret in an audit log": '{"responseObject":{"kind":"Secret","metadata":{"managedFields":[{"a":"b"},{"c":1}]},'
    '"data":{"pin":"«MTIzNA==»"}},"annotations":{"data":"x"}}',
    "Secret as last applied": f'{{"last":{json.dumps(json.dumps(SECRET))}}}'.replace(
        "MTIzNA==", "«MTIzNA==»"
    ),
}

NO_SECRETS = (
    f"signatures: {json.dumps([BASE58_KEY] * 10)} sigs=[{BASE58_KEY} {BASE58_KEY}]\n",
    json.dumps({"signatures": [BASE58_KEY] * 3}, indent=2) + "\n",
    json.dumps({"msg": json.dumps({"signatures": [BASE58_KEY] * 3})}) + "\n",
    yaml.safe_dump({"signatures": [BASE58_KEY] * 3}),
    'echo -n "$SHARE" | vault write sys/unseal key=-\n',
    f'confirmed transaction {BASE58_KEY} {{"signature":"{BASE58_KEY}"}} identity {BASE58_KEY[:44]}\n',
    f"buckets {[0, 1, 2, 3] * 16} {[7, *KEY_BYTES]}\n",
    CERTIFICATE,
    f"ca: {encode_base64(CERTIFICATE)}\n",
    "tls: failed to find -----BEGIN PRIVATE KEY----- in /etc/vault/tls.key, giving up\n",
    'kubelet: MountVolume.SetUp failed for volume "tls" : secret "vault-tls" not found\n',
    'klog: "Unable to get secret" secret="kube-system/vault-tls" err="timeout"\n',
    "volumes:\n- secret:\n    secretName: vault-tls\n    optional: false\n",
    "invalid bearer token: token has expired; wrong password: denied\n",
    '{"initial-cluster-token":"etcd-cluster-1","auth-token":"simple"}\n',
    "--initial-cluster-token=etcd-1 --tls-private-key-file=/etc/kubernetes/pki/apiserver.key\n",
    '{"client_token":"hmac-sha256:0c1a4f","tokens":12,"token":5,"password":null,"secret":""}\n',
    "vault: password: denied for the user\nNo token: none was given\n",
    "password: ${VAULT_PASSWORD}\ntoken: <redacted>\nsecret: ********\n",
    "https://[fd00::1]:2379,https://10.20.1.11:2379 admin@example.org\n",
    "apiVersion: v1\ndata:\n  mode: ipvs\nkind: ConfigMap\n",
    '{"status":"success","data":{"resultType":"matrix","result":[{"values":[[1,"2"]]}]}}\n',
    '{"items":[{"kind":"Secret","metadata":{"name":"a"}},{"data":{"mode":"ipvs"},"kind":"ConfigMap"}]}\n',
    "publicKey: q83vEjRWeJCrze8SNFZ4kKvN7xI0VniQq83vEjRWeJA=\nkey: /registry/pods/a\n",
)


def build_expected(text: str) -> str:
    """Mask the text between « and », and remove the markers."""
    before, *rest = text.split("«")
    parts = [part.partition("»") for part in rest]
    return before + "".join(
        "".join(c if c.isspace() else "x" for c in secret) + after for secret, _, after in parts
    )


@pytest.mark.parametrize("name", SECRETS)
def test_only_the_secret_is_masked(name: str) -> None:
    counts: Counter[str] = Counter()
    text = SECRETS[name]
    assert mask(text.replace("«", "").replace("»", ""), counts) == build_expected(text)
    assert counts.total() >= 1


@pytest.mark.parametrize("text", NO_SECRETS)
def test_non_secrets_are_unchanged(text: str) -> None:
    counts: Counter[str] = Counter()
    assert mask(text, counts) == text
    assert not counts


@pytest.mark.parametrize("container", ["", "List", "SecretList"])
def test_secret_is_masked_in_any_order_and_style(container: str) -> None:
    entries = {"metadata": {"name": "é😀"}, "data": {"a": "HIDE"}, "stringData": {"b": "HIDE é\nHIDE: '"}}
    kind = {} if container == "SecretList" else {"kind": "Secret"}
    for secret in map(dict, permutations((entries | kind).items())):
        document = {"items": [secret, secret], "kind": container} if container else secret
        texts = [json.dumps(document, indent=indent) for indent in (None, 2, "\t")]
        texts += [
            yaml.safe_dump(document, sort_keys=False, allow_unicode=True, **style)
            for style in ({}, {"default_flow_style": True}, {"default_style": '"'})
        ]
        for text in texts:
            assert (json.loads if text in texts[:3] else yaml.safe_load)(mask(text)).keys() == document.keys()
            pasted = f"$ kubectl get\n{text}\n$ cat other.yaml\ndata:\n  mode: ipvs\nkind: ConfigMap\n"
            for variant in (text, "\ufeff" + text.replace("\n", "\r\n"), pasted):
                for masked in (mask(variant), mask_text(variant)):
                    assert "HIDE" not in masked
                    assert ("ipvs" in masked) == (variant == pasted)


def test_secret_with_comments_and_aliases_is_masked() -> None:
    text = (
        "a: &a one\nkind: Secret  # for the shop\ndata: &d # base64\n  <<: *d\n  b: *a\n  c: !!binary dHdv\n"
    )
    assert not re.search("one|dHdv", mask(text))


@pytest.mark.parametrize("layout", [{}, {"separators": (",", ":")}, {"indent": 2}])
def test_solana_key_array_is_masked(layout: dict[str, object]) -> None:
    text = json.dumps({"id": KEY_BYTES}, **layout)

    assert json.loads(mask(text)) == {"id": []}
    for script in (f"echo '{text}' > id.json", f"KEY={json.dumps(KEY_BYTES, **layout)} run"):
        assert not re.search(r"\d", mask_argument(script))


@pytest.mark.parametrize(
    "text",
    [
        "common: &a «one»\ndb:\n  secret: !!str «two»\n  passwords: [*a, «three»]\n",
        '{"password": {"value": "«one»", "from": "db"}, "unseal_keys_b64": ["«two»"]}',
        "unseal_keys_hex:\n- «0a1b»\nunseal_shares: 1\n",
        "stringData: {a: «one», b: '«two»'}\nkind: Secret\n",
        "[" + " ".join(f"«{byte}»" for byte in KEY_BYTES) + "]",
        "identity:\n" + "".join(f"- «{byte}»\n" for byte in KEY_BYTES),
        ",\n".join(f"2026-01-12T16:40:33.1+01:00 stdout F   «{byte}»" for byte in KEY_BYTES),
    ],
    ids=lambda text: text[:20],
)
def test_values_apart_from_their_key_are_masked(text: str) -> None:
    assert mask(re.sub("[«»]", "", text)).strip() == build_expected(text).strip()


def test_masking_is_idempotent() -> None:
    plain = "".join(text.replace("«", "").replace("»", "") + "\n" for text in SECRETS.values())
    once = mask(plain)
    counts: Counter[str] = Counter()
    assert mask(once, counts) == once


def test_masked_json_and_yaml_still_parse() -> None:
    from meshlab.base.parsing import parse_yaml

    assert json.loads(mask(json.dumps(SECRET)))["data"] == {"pin": "x" * 8}
    assert parse_yaml(mask("a:\n  password: '1: 2'\n  token: |\n    abc\n"), "f").get("a")


def test_key_late_in_a_url_or_list_is_masked() -> None:
    key = random.Random(0).randbytes(32).hex()
    assert key not in mask(f"https://rpc.example/?q={'a' * 5000}&key={key}\nprivate_keys = {[key] * 500}")


def test_secret_spanning_chunks_is_masked() -> None:
    """A Helm release is a Secret of up to 1 MiB."""
    release = "A1b2" * 300_000
    text = f"apiVersion: v1\ndata:\n  release: {release}\nkind: Secret\n" + "after\n" * 300_000
    data = text.encode()
    parts = [data[offset : offset + 1_000_000] for offset in range(0, len(data), 1_000_000)]
    out = b"".join(mask_secrets(parts, Counter())).decode()
    assert out == text.replace(release, "x" * len(release))


LINES = [text.replace("«", "").replace("»", "") + "\n" for text in SECRETS.values()]
LINES += [*NO_SECRETS, "2026-01-12T16:40:33Z etcd: slow fdatasync\n", "x" * 700, "\n"]


@settings(max_examples=60)
@given(
    st.lists(st.sampled_from(LINES), min_size=5, max_size=60),
    st.lists(st.integers(30, 4_000), min_size=1, max_size=6),
)
def test_chunk_boundaries_do_not_affect_output(texts: list[str], sizes: list[int]) -> None:
    data = "".join(texts).encode()
    expected_counts = Counter[str]()
    counts = Counter[str]()
    expected = b"".join(mask_secrets([data], expected_counts))
    parts = []
    offset = 0
    while offset < len(data):
        size = sizes[len(parts) % len(sizes)]
        parts.append(data[offset : offset + size])
        offset += size
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(module, "WINDOW_BYTES", 3_000)
        patch.setattr(module, "MAX_SECRET_BYTES", 1_500)
        assert b"".join(mask_secrets(parts, counts)) == expected
    assert counts == expected_counts


@settings(max_examples=100)
@given(st.lists(st.one_of(st.binary(max_size=60), st.sampled_from([line[:90].encode() for line in LINES]))))
def test_length_is_preserved(parts: list[bytes]) -> None:
    assert len(b"".join(mask_secrets(parts, Counter()))) == sum(map(len, parts))


@pytest.mark.parametrize("piece", REPEATED_PIECES)
def test_masking_makes_a_linear_number_of_calls(piece: bytes) -> None:
    """A quadratic scan makes 64 times the calls for 8 times the input. benchmarks/masking.py measures time."""

    def count_calls(repeats: int) -> int:
        gc.disable()  # finalizers of other tests' objects would be counted
        try:
            with cProfile.Profile() as profile:
                b"".join(mask_secrets([piece * repeats], Counter()))
        finally:
            gc.enable()
        return sum(entry.callcount for entry in profile.getstats())

    count_calls(10)  # compiles the patterns
    assert count_calls(1_600) < 16 * count_calls(200)


def test_secrets_in_shell_commands_are_masked() -> None:
    typed = b"$ vault operator unseal abcDEF123xyz==\n$ vault login --token abc123\n$ vault operator unseal -status\n"
    counts: Counter[str] = Counter()
    output = b"".join(mask_secrets([typed], counts))
    assert len(output) == len(typed)
    assert b"abc" not in output and b"unseal -status" in output
