"""Texts in which operators leak secrets, and the ways in which logs carry them. All values are made up."""

from __future__ import annotations

import base64
import html
import json
import random
import re
import string
import uuid
from collections.abc import Callable
from urllib.parse import quote, quote_plus, unquote

_BASE58 = "123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz"


def _draw_word(rng: random.Random) -> str:
    """The letter q keeps the word out of any other text."""
    return "q" + "".join(rng.choice("aeiou") + rng.choice("bdgklmnrstvz") for _ in range(3))


def _encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


_VALUES: dict[str, Callable[[random.Random], list[str]]] = {
    "HEX": lambda rng: [rng.randbytes(32).hex()],
    "ID": lambda rng: [rng.randbytes(16).hex()],
    "UUID": lambda rng: [str(uuid.UUID(bytes=rng.randbytes(16)))],
    "API": lambda rng: ["Zq7" + "".join(rng.choices(string.ascii_letters + string.digits, k=21))],
    "B58": lambda rng: ["".join(rng.choices(_BASE58, k=88))],
    "B64": lambda rng: [base64.b64encode(rng.randbytes(33)).decode()],
    "ADDRESS": lambda rng: ["".join(rng.choices(_BASE58, k=44))],  # One key share in 76 has this form.
    "KEYFILE64": lambda rng: [_encode(json.dumps(list(rng.randbytes(64))))],
    "ENVFILE64": lambda rng: [_encode(f"{_draw_word(rng).upper()}_KEY=0x{rng.randbytes(32).hex()}")],
    "LOWER": lambda rng: ["q7" + "".join(rng.choices(string.ascii_lowercase + string.digits, k=30))],
    "SHORT": lambda rng: ["Zq7" + "".join(rng.choices(string.ascii_letters + string.digits, k=9))],
    "WG": lambda rng: [base64.b64encode(rng.randbytes(32)).decode()],
    "PASS": lambda rng: [_draw_word(rng)],
    "WORDS": lambda rng: [_draw_word(rng) for _ in range(6)],
    "BYTES": lambda rng: [", ".join(map(str, rng.randbytes(32)))],
}
_SLOT_PATTERN = re.compile(f"<({'|'.join(_VALUES)})>")

LEAKS = (
    # Proxies
    "cannot reload, line 14: stats auth admin:<PASS>",
    "userlist ops\n  user ann insecure-password <PASS> groups a\n  user bob password $6$<SHORT>$<API>",
    'http-request set-header Authorization "Basic <PASS>" if rpc\nhttp-request add-header X-Api-Key <PASS>',
    "http-check send meth GET hdr Authorization Bearer\\ <PASS>",
    "acl known req.hdr(x-api-key) -m str <PASS>\nacl known url_param(apikey) -i <PASS>",
    "acl a req.hdr(x-api-key) -m str <UUID> <PASS> <ID>\nacl b hdr_beg(x-token),lower -i -- '<PASS> <PASS>' <PASS>",
    "http-request deny unless { req.hdr(X-Internal-Auth) -m str <PASS> <PASS> }",
    "backend a\n  dynamic-cookie-key <PASS>\nsecure_link_secret <PASS>;",
    'location / { secure_link_md5 "$secure_link_expires$uri <PASS>"; }',
    "upstreams:\n- endpoint: infura://<ID>\n- endpoint: evm+blastapi://<UUID>\n- endpoint: ankr://<HEX>",
    "auth:\n  secret:\n    value: <PASS>\nother:\n  token:\n    id: a\n    value: <PASS>",
    'SC-- 9/9/0/0/0 0/0 {rpc.example|<ID>|<UUID>} "POST / HTTP/1.1"',
    "GET https://rpc.example/solana/<ADDRESS> and --signer-key=<ADDRESS>",
    "http-request set-path /<ID>\ncluster-secret <PASS>\ndynamic-cookie-key <ID>",
    'proxy_set_header X-Auth-Token <PASS>;\nif ($http_x_api_key != "<PASS>") {\nset $api_key "<PASS>";',
    "rewrite ^ /ethereum/<ID> break;\nsecure_link_secret <SHORT>;",
    "basic_auth {\n  bob $2a$14$<API>\n}\nheader_up X-Api-Key <PASS>\ndns cloudflare <API>",
    "- header:\n    key: x-api-key\n    value: <PASS>",
    "- name: authorization\n  string_match:\n    exact: Bearer <PASS>",
    "basicauth.users=ann:$$apr1$$<PASS>$$<PASS>\nbob:{SHA}<PASS><PASS>=",
    "customRequestHeaders:\n  X-Api-Key: <PASS>",
    'map $arg_key $known {\n  default 0;\n  "<PASS>" 1;\n}',
    '{"headers":{"Authorization":["Bearer <PASS>"],"X-Api-Key":["<PASS>"]}}',
    "rule: Header(`X-Api-Key`, `<PASS>`) && PathPrefix(`/<ID>`)",
    "generic_secret:\n  secret:\n    inline_string: <PASS>",
    "global\n  setenv RPC_PASSWORD <PASS>",
    "curl -uadmin:<PASS> http://10.0.0.1:8404/stats",
    # URLs
    "POST https://rpc.example/networks/ethereum/mainnet/<ID> failed",
    "dial wss://rpc.example/nodes/<LOWER>/ws: timeout",
    "use rpc.ankr.com/eth/<HEX> or https://<ID>.eth.rpc.example/",
    "notify https://a.webhook.office.com/webhookb2/<UUID>@<UUID>/IncomingWebhook/<ID>/<UUID> failed",
    # Sentences
    "the password for the grafana admin is <PASS>7, please change it",
    "I changed the password to <PASS>42",
    "the password is <PASS>.",
    "the password for grafana is <PASS> btw",
    "user admin, password <PASS>1",
    "the passphrase is <WORDS>",
    "here's the token for grafana: <ID>",
    "creds: admin / <PASS>9",
    "login with admin:<PASS>!1 for now",
    "<PASS>2027 is the new password",
    "use <SHORT> as the password",
    "the token for the dashboard is <UUID>",
    "jwt.hex on the node is ```<HEX>```",
    "invalid bootstrap token k3f9a1.<ID>: unauthorized",
    # Tokens of any service
    "try <API> or ab_<LOWER> or svc_v1_<HEX>",
    "shop_access_key => <UUID>",
    "wg0\t<WG>\tq83vEjRWeJCrze8SNFZ4kKvN7xI0VniQq83vEjRWeJA=\t51820\toff",
    "dbconfig: eventlog|tron|<PASS>",
    '{\n  "lease_id": "",\n  "data": {\n    "data": {\n      "db": "<PASS>"\n    },\n    "metadata": {}\n  }\n}',
    # Mnemonics
    "ERROR cannot derive account, MNEMONIC=<WORDS> <WORDS> path=m/44",
    '+ cast wallet address --mnemonic "<WORDS> <WORDS>"',
    "+ export 'WALLET=<WORDS> <WORDS> <WORDS> <WORDS>'",
    "Save this seed phrase and your BIP39 passphrase to recover your new keypair:\n<WORDS> <WORDS>\n=====",
    "Your wallet's 24-word BIP-39 mnemonic is:\n\n\t<WORDS>\n\t<WORDS>\n\t<WORDS>\n\t<WORDS>\n\nThis is all.",
    "args:\n- --mnemonic\n- <WORDS> <WORDS>\n  <WORDS> <WORDS>\n- --count",
    "env:\n- name: SEED_PHRASE\n  value: <WORDS>\n    <WORDS>\n- name: MODE",
    '{"mnemonic": [' + ", ".join(['"<PASS>"'] * 12) + "]}",
    "ERROR words=[" + ",".join(['"<PASS>"'] * 12) + "]",
    "cannot import " + ", ".join(["<PASS>"] * 24),
    "env:\n- name: IDENTITY_B64\n  value: <KEYFILE64>",
    "decoding <ENVFILE64> failed",
    "Recovery phrase:\n" + "\n".join(f"{number}. <PASS>" for number in range(1, 13)),
    # geth and its tools
    "+ geth --nodekeyhex <HEX> --http",
    "geth --nodekeyhex=<HEX> --ethstats node-1:<PASS>@stats.example",
    '"args": [\n  "--nodekeyhex",\n  "<HEX>"\n]',
    "    Args:\n      --nodekeyhex\n      <HEX>\n    State: Running",
    "GETH_NODEKEYHEX=<HEX>",
    "+ echo -n 0x<HEX>",
    "+ printf '%s' <HEX> > /data/jwt.hex",
    "+ echo <PASS> > /data/password.txt",
    "+ ENGINE=<HEX>",
    "HOME=/root\nRELAYER=0x<HEX>\n    Environment:\n      BATCHER:  <HEX>",
    'args:\n- --builder.sk\n- <HEX>\n["--sequencer", "0x<HEX>"]',
    "$ cat /data/geth/jwtsecret\n0x<HEX>",
    "Fatal: invalid private key 0x<HEX>",
    'Fatal: Option "nodekeyhex": invalid hex character in <HEX>',
    "\x1b[32mINFO\x1b[0m unlocking \x1b[32mpassword\x1b[0m=<PASS> \x1b[32msk\x1b[0m=<HEX>",
    "+ echo <PASS> | geth account import key.txt",
    "forge create --private-key \\\n  0x<HEX> --etherscan-api-key <API>",
    "Command '['cast', 'send', '--private-key', '0x<HEX>', '--password', '<PASS>']' returned 1",
    "PRIVATE_KEYS=0x<HEX>,0x<HEX> DEPLOYER_PK=<HEX> PRIVATE_KEY_2=<HEX> ALCHEMY_KEY=<API>",
    "Private Keys\n==================\n\n(0) 0x<HEX>\n(1) 0x<HEX>",
    "private_keys:\n- <HEX>\n- <HEX>",
    '> personal.unlockAccount(eth.accounts[0], "<PASS>", 0)',
    '{"method":"personal_importRawKey","params":["<HEX>","<PASS>"],"id":1}',
    '{"crypto":{"cipher":"aes-128-ctr","ciphertext":"<HEX>"}}',
    '{"name": "OPERATOR", "value": "0x<HEX>"}',
    "&Container{Args:[--witness -p <HEX>],Env:[]EnvVar{EnvVar{Name:JWT,Value:<HEX>,ValueFrom:nil,},}",
    # Lighthouse
    "lighthouse bn --execution-jwt-secret-key <HEX> --http",
    "token api-token-0x<HEX>ab was refused",
    "- enabled: true\n  voting_keystore_password: <PASS> <PASS>\n  type: local_keystore",
    'Config { jwt_secret: Some("<HEX>"), password: Some("<PASS>"), key: SecretKey([<BYTES>]) }',
    '{"keystores":["{}"],"passwords":["<PASS>","<PASS>"]}',
    '["--wallet-password=<PASS> <PASS>"]',
    "+ export 'KEYSTORE_PASSWORD=<PASS> <PASS>'",
    # Agave
    "+ echo '[<BYTES>, <BYTES>]'",
    "cannot read keypair <B58>",
    "SOLANA_METRICS_CONFIG=host=https://metrics.example:8086,db=main,u=writer,p=<PASS>",
    "error sending request for url (https://metrics.example/write?db=main&u=writer&p=<PASS>&precision=n)",
    '"x_token": "<UUID>"',
    # java-tron
    "java -jar FullNode.jar --witness -p <HEX> -c config.conf",
    "args:\n- --witness\n- -p\n- <HEX>",
    'localwitness = [\n  // the first witness\n  "<HEX>",\n  # <HEX>\n  <HEX>\n]',
    'dnsPrivate = "<HEX>"\ndbconfig = "eventlog|tron|<PASS>"',
    "curl -H 'TRON-PRO-API-KEY: <UUID>' https://api.example",
    # RPC providers
    "HTTPSConnectionPool(host='rpc.example', port=443): Max retries exceeded with url: /<ID>/ (Caused by X)",
    "Max retries exceeded with url: /v2/<API>",
    'Url { host: Some(Domain("rpc.example")), port: None, path: "/eth/<HEX>", query: Some("k=<UUID>") }',
    'https://rpc.example:443 "POST /v3/<ID> HTTP/1.1" 429 0',
    'Post "https://rpc.example/<UUID>": EOF; wss://rpc.example/ws/<ID>',
    "no route to rpc.example/v3/<ID> with INFURA_PROJECT_ID=<ID> or Authorization: <API>",
    # Vault
    "vault write auth/approle/login role_id=chains secret_id=<UUID> failed",
    '{"role_id":"chains","secret_id":"<UUID>"} {SecretID:<UUID>} secretId: <UUID> --secret-id <UUID>',
    "VAULT_SECRET_ID=<UUID> VAULT_DEV_ROOT_TOKEN_ID=<PASS> VAULT_HSM_PIN=<PASS> VAULT_RECOVERY_KEY=<B64>",
    'UNSEAL_KEYS="<B64> <B64>"\nKEY2=<ADDRESS>\nVAULT_UNSEAL_KEY_3=<B64>',
    "vault server -dev -dev-root-token-id <PASS>",
    'body {"key": "<B64>"} {"key":"<HEX>ab"}',
    'body {"key": "<ADDRESS>"}',
    '{\n  "key": "<ADDRESS>",\n  "nonce": "1"\n}',
    "sent {'migrate': False, 'key': '<ADDRESS>'}",
    'curl -d "{\\"key\\":\\"<B64>\\"}" $URL',
    'curl -X PUT \\\n  -d \'{"key":"<PASS>"}\' $VAULT_ADDR/v1/sys/unseal',
    "vault write sys/unseal key=<API>",
    "vault operator unseal -address https://vault-0:8200 <B64>",
    "vault operator rekey -target recovery -nonce=1 <B64>\n\nKey 1: <B64>\nKey 2: <ADDRESS>",
    '["vault", "operator", "generate-root", "-nonce", "1", "<B64>"]',
    'vault operator generate-root -decode <API> -otp="<API>"',
    'OTP           <API>\nEncoded Token    <API>\n{"otp":"<API>","encoded_root_token":"<API>"}',
    "Unseal Key: <B64>\nUnseal Key (will be hidden): <B64>\nkeys_base64:\n- <B64>\n- <B64>",
    "vault unwrap <UUID>; bao token revoke -mode orphan <UUID>; vault token create -id=<PASS>",
    'map[X-Vault-Token:[<UUID>]] {"X-Vault-Token":["<UUID>"]}',
    "vault write auth/ldap/config bindpass=<PASS>; vault write transit/encrypt/a plaintext=<B64>",
    "vault kv put -mount secret app a=<PASS> b=\"<PASS> <PASS>\" \\\n  'c=<PASS> <PASS>'",
    'vault kv patch secret/app b="<PASS> <PASS>"; vault write cubbyhole/a a=$(cat f) b=<PASS>',
    'curl -d \'{"data":{"db":"<PASS>"}}\' https://vault:8200/v1/apps/data/a',
    "=== Data ===\nKey    Value\n---    -----\na      <PASS> <PASS>\n<PASS>\nb      <PASS>",
    "Key                 Value\n---                 -----\nrefresh_interval    768h\ndb                  <PASS>",
    "Key     Value\n---     -----\ndata    map[a:<PASS> b:<PASS>]",
    "Key         Value\n---         -----\naccessor    a\nid          <PASS>\npassword    <PASS> <PASS>",
    "secret_id             <UUID>\nsecret_key    <B64>",
    "$ vault kv get -field=db secret/a\n<PASS>",
    'read {"data":{"data":{"db":"<PASS>"},"metadata":{"version":1}}}',
    'data:\n  db: <PASS>\nlease_id: ""\nmount_type: kv',
    'invalid secret id "<UUID>" in {"key": "<API>"}',
    "job: === Data ===\njob: Key    Value\njob: ---    -----\njob: db     <PASS>",
    # Other programs
    "DB_PASSWORD_PROD=<PASS> etcdctl user add root:<PASS>\ndb:5432:shop:app:<PASS>",
    "docker login -u ci -p <PASS> registry.example; helm registry login r.example -p<PASS>",
    'podman login -p "<PASS> <PASS>"',
    '["docker", "login", "-p", "<PASS>"]\nargs:\n- login\n- -p\n- <PASS>',
    "ipmitool -U admin -P <PASS> power on; skopeo copy --src-creds=ci:<PASS> a b",
    "openssl enc -k <PASS>; openssl rsa -passin pass:<PASS>; keytool -storepass <PASS>",
    "htpasswd -nbB admin <PASS>\nhtpasswd -bc users admin <PASS>\nssh-keygen -N '<PASS>'",
    "aws configure set aws_secret_access_key <PASS>\nrabbitmqctl add_user app <PASS>",
    "echo root:<PASS> | chpasswd\nSSHPASS=<PASS>\nrequirepass <PASS>",
    "ALTER ROLE app WITH PASSWORD '<PASS>'; CREATE USER app IDENTIFIED BY '<PASS>'",
    "machine git.example login ci password <PASS>",
    "Cookie: a=<PASS>; session=<PASS>\n<password><PASS></password> glpat-<API>",
    "config: {Host:db User:rpc Password:<PASS> SSL:true} &{APIKey:<PASS>} map[password:<PASS> user:a]",
    "{User:rpc Password:<PASS> <PASS> SSL:true}",
    "curl -u \"ops\":'<PASS>' a\ncurl --user ops:'<PASS> <PASS>' a",
    # Notes, chats and alerts
    "use this helius key <UUID>\nthe helius key is <UUID>\ntry key <ID> for trongrid\ndrpc key: <UUID>",
    "22:15 Dana: what is the ipmi password for worker-1?\n22:15 Ana: wait\n22:16 Ana: <PASS>#4471",
    "22:15 Dana: what is the ipmi password?\n22:15 Ana: checking\n22:16 Ana: <PASS>",
    "22:15 Dana: password for grafana?\n22:16 Ana: it's <PASS>",
    "Das Passwort lautet <PASS>, und le mot de passe de grafana est <PASS>",
    "curl -H 'Authorization: <PASS>' -H 'Token: <PASS>' --header=\"Key:<PASS>\" https://rpc.example",
    "cannot use sgp_06c7a44abfa1fa7e_<ID>",
    "22:15 Dana: send me the helius key\n22:16 Ana: `<UUID>`",
    "- 10:22 logged in to Grafana, user admin pw: <PASS> and restarted it",
    "the password is <PASS>7, or try *Password:* `<PASS> <PASS>` or pass: <PASS>!x",
    'paged with routing_key=<ID> {"integration_key": "<ID>"} Authorization: GenieKey <UUID>',
    "the API key is <API> and DD-APPLICATION-KEY: <ID> for glsa_<API>",
    "see <https://rpc.example/<ID>|rpc.example/<ID>> now",
    "POST /login user[name]=ana&user[password]=<PASS>",
    # The cluster
    "kubectl create secret generic db --from-literal=pin=<PASS>",
    "$ vault login -no-print <PASS>\n$ VAULT_TOKEN=<PASS> vault operator unseal -migrate <B64>",
    "unseal_keys_b64:\n- <B64>\n- <B64>\nunseal_shares: 2",
    "Unseal Key 1: <B64>\nlogin with s.<API>",
    "data:\n  pin: <B64>\nmetadata:\n  labels: {a: b}\nkind: Secret",
    "stringData: {pin: <PASS>}\nkind: Secret",
    '{\n "kind": "Secret",\n "data": {\n  "pin": "<B64>"\n }\n}',
    "common: &a <PASS>\ndb:\n  passwords: [*a, <PASS>]",
    "password: |\n  <PASS>\n  <PASS>",
    "-----BEGIN PRIVATE KEY-----\n<B64>\n<B64>\n-----END PRIVATE KEY-----",
    "dial postgres://vault:<PASS>@db-1:5432/vault failed",
)


def _prefix_lines(prefix: str) -> Callable[[str], str]:
    return lambda text: "\n".join(prefix + line for line in text.split("\n"))


def _split_cri_lines(text: str) -> str:
    """Write records of 20 bytes, as a runtime does with records of 16 KiB."""
    records = []
    for line in text.split("\n"):
        *partial, last = re.findall(".{1,20}", line) or [""]
        records += [*(f"P {part}" for part in partial), f"F {last}"]
    return "\n".join(f"2026-05-04T01:59:00.12Z stdout {record}" for record in records)


def _write_json_record(text: str) -> str:
    return json.dumps({"level": "error", "msg": text, "id": 7}).replace(">", "\\u003e")


def _write_docker_records(text: str) -> str:
    record = {"log": "", "stream": "stderr", "time": "2026-05-04T01:59:00.1Z"}
    return "\n".join(
        json.dumps(record | {"log": line + "\n"}, separators=(",", ":")) for line in text.split("\n")
    )


def _split_docker_records(text: str) -> str:
    """Docker splits a long line. Only the last of its records has a line break."""
    record = {"log": "", "stream": "stderr", "time": "2026-05-04T01:59:00.1Z"}
    parts = (part for line in text.split("\n") for part in (line[:25], line[25:] + "\n"))
    return "\n".join(json.dumps(record | {"log": part}, separators=(",", ":")) for part in parts)


def _write_journal_records(text: str) -> str:
    records = ({"_PID": "812", "MESSAGE": line, "_COMM": "geth"} for line in text.split("\n"))
    return "\n".join(json.dumps(record, separators=(",", ":")) for record in records)


def _write_php_record(text: str) -> str:
    return _write_json_record(text).replace("/", "\\/")


def _write_dotnet_record(text: str) -> str:
    """Escape all punctuation, as the strictest encoders do."""
    escaped = re.sub(r"[^\w ]", lambda character: f"\\u{ord(character[0]):04X}", text)
    return f'{{"level":"error","msg":"{escaped}","id":7}}'


def _write_csv_row(text: str) -> str:
    return '7,"{}",error'.format(text.replace('"', '""'))


_write_cri_lines = _prefix_lines("2026-05-04T01:59:00.123456789Z stderr F ")

ENCODINGS: dict[str, Callable[[str], str]] = {
    "plain": lambda text: text,
    "CRLF": lambda text: text.replace("\n", "\r\n"),
    "CRI": _write_cri_lines,
    "partial CRI": _split_cri_lines,
    "kubectl": _prefix_lines("[pod/geth-0/app] 2026-05-04T01:59:00.123456789Z "),
    "journalctl": _prefix_lines("May 04 01:59:00 node-1 geth[812]: "),
    "Docker": _write_docker_records,
    "partial Docker": _split_docker_records,
    "Compose in journalctl": _prefix_lines("May 04 01:59:00 node-1 docker[812]: geth-1  | "),
    "journald's JSON": _write_journal_records,
    "JSON in Docker": lambda text: _write_docker_records(_write_json_record(text)),
    "JSON": _write_json_record,
    "JSON in CRI": lambda text: _write_cri_lines(_write_json_record(text)),
    "JSON in JSON": lambda text: _write_json_record(_write_json_record(text)),
    "JSON of PHP": _write_php_record,
    "JSON of PHP in JSON": lambda text: _write_php_record(_write_php_record(text)),
    "JSON of .NET": _write_dotnet_record,
    "URL": lambda text: f"GET /run?q={quote(text, safe='')}&page=1",
    "URL in URL": lambda text: "next=" + quote(f"/run?q={quote(text, safe='')}", safe=""),
    "form in JSON": lambda text: _write_php_record(f"id=7&text={quote_plus(text)}&page=1"),
    "HTML in JSON": lambda text: _write_php_record(html.escape(text)),
    "CSV": _write_csv_row,
    "JSON in CSV": lambda text: _write_csv_row(_write_php_record(text)),
}


def fill(template: str, rng: random.Random) -> tuple[str, list[str]]:
    """Return a text with a new value in each slot, and those values."""
    secrets: list[str] = []

    def draw(slot: re.Match[str]) -> str:
        values = _VALUES[slot[1]](rng)
        secrets.extend(values)
        return " ".join(values)

    return _SLOT_PATTERN.sub(draw, template), secrets


def find_leaks(secrets: list[str], output: str) -> list[str]:
    """Return the secrets whose start or end is in an output, with or without escapes."""
    output = re.sub(r'\n\S+12Z stdout [PF] |(?<!\\n)","stream[^\n]+\n\{"log":"', "", output)
    output += unquote(unquote(re.sub(r"\\+/", "/", output).replace("\\u00", "%")))
    output += output.replace("+", " ")
    return [secret for secret in secrets if secret[:12] in output or secret[-12:] in output]
