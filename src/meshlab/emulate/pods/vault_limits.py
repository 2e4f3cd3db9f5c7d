"""Allowlists for the settings, environment variables and files that a pod may pass to a real Vault process.

The process runs as the local user. A pod must therefore not select programs or libraries to load (plugins,
PKCS#11 modules, AWS profiles with a command), or files outside its volumes.
"""

import re
from collections.abc import Iterable, Mapping
from pathlib import Path

from meshlab.emulate.pods.hcl import HclSetting, parse_settings

_TLS_SETTINGS = (
    "tls_disable tls_cert_file tls_key_file tls_client_ca_file "
    "tls_min_version tls_max_version tls_cipher_suites"
)
_RAFT_SETTINGS = (
    "path node_id performance_multiplier trailing_logs snapshot_threshold snapshot_interval max_entry_size "
    "max_transaction_size autopilot_reconcile_interval autopilot_update_interval max_batch_entries max_batch_size"
)
_TELEMETRY_SETTINGS = (
    "prometheus_retention_time disable_hostname enable_hostname_label usage_gauge_period "
    "maximum_gauge_cardinality unauthenticated_metrics_access metrics_prefix"
)
_ALLOWED_SETTINGS: dict[tuple[str, ...], frozenset[str]] = {
    block_path: frozenset(names.split())
    for block_path, names in {
        (): "ui disable_mlock cluster_name cluster_addr api_addr log_level log_format max_lease_ttl "
        "default_lease_ttl disable_cache cache_size disable_clustering disable_sealwrap introspection_endpoint "
        "enable_response_header_hostname enable_response_header_raft_node_id disable_performance_standby "
        "disable_printable_check default_max_request_duration log_requests_level detect_deadlocks",
        ("listener tcp",): f"{_TLS_SETTINGS} address cluster_address tls_require_and_verify_client_cert "
        "tls_disable_client_certs http_idle_timeout http_read_header_timeout http_read_timeout http_write_timeout "
        "max_request_size max_request_duration x_forwarded_for_authorized_addrs x_forwarded_for_hop_skips "
        "x_forwarded_for_reject_not_present x_forwarded_for_reject_not_authorized",
        ("listener tcp", "telemetry"): _TELEMETRY_SETTINGS,
        ("telemetry",): _TELEMETRY_SETTINGS,
        ("storage raft",): _RAFT_SETTINGS,
        (
            "storage raft",
            "retry_join",
        ): "leader_api_addr leader_ca_cert_file leader_ca_cert leader_client_cert_file "
        "leader_client_key_file leader_client_cert leader_client_key leader_tls_servername",
        ("storage file",): "path",
        ("storage inmem",): "",
        ("seal awskms",): "disabled region kms_key_id endpoint access_key secret_key session_token",
        ("seal transit",): "disabled address token key_name mount_path namespace disable_renewal tls_ca_cert "
        "tls_client_cert tls_client_key tls_server_name tls_skip_verify",
        ("seal static",): "disabled current_key_id current_key previous_key_id previous_key",
        ("audit file",): "description",
        ("audit file", "options"): "file_path format prefix log_raw hmac_accessor elide_list_responses",
    }.items()
}
_POD_VARIABLES = (
    "HOSTNAME HOST_IP POD_IP POD_NAME NAMESPACE SKIP_CHOWN SKIP_SETCAP TZ "
    "AWS_REGION AWS_DEFAULT_REGION AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY AWS_SESSION_TOKEN"
)
_SERVER_VARIABLE_SUFFIXES = (
    "ADDR API_ADDR CLUSTER_ADDR REDIRECT_ADDR CACERT CLIENT_CERT CLIENT_KEY TLS_SERVER_NAME SKIP_VERIFY RAFT_NODE_ID "
    "LOG_LEVEL LOG_FORMAT K8S_POD_NAME K8S_NAMESPACE SEAL_TYPE AWSKMS_SEAL_KEY_ID UI DISABLE_MLOCK"
)
_ALLOWED_VARIABLES = frozenset(_POD_VARIABLES.split()) | {
    f"{product}_{name}" for product in ("VAULT", "BAO") for name in _SERVER_VARIABLE_SUFFIXES.split()
}
_LOCAL_PATH_PATTERN = re.compile(r"(?:^|\w+://)(/[^?]*)$")


def validate_config(text: str, folders: Iterable[Path]) -> None:
    """Raise `ValueError` if a rendered configuration uses an unlisted setting or a path outside `folders`."""
    roots = [folder.resolve() for folder in folders]
    for setting in parse_settings(text):
        block_path = tuple(_get_block_key(block) for block in setting.blocks)
        allowed_names = _ALLOWED_SETTINGS.get(block_path)
        if allowed_names is None or (setting.name and setting.name not in allowed_names):
            full_name = ": ".join([*block_path, *([setting.name] if setting.name else [])])
            raise ValueError(
                f"the emulator does not allow the Vault setting {full_name} (line {setting.line} of the rendered "
                "configuration): a pod must not be able to run programs or write files as your user"
            )
        for value in setting.values:
            _check_path(setting, value, roots)


def filter_environment(environment: Mapping[str, str]) -> dict[str, str]:
    """Return only the variables that may be passed to the Vault process."""
    return {name: value for name, value in environment.items() if name in _ALLOWED_VARIABLES}


def _get_block_key(block: tuple[str, ...]) -> str:
    """Return a block's allowlist key: its type and labels, without the name of an audit device."""
    return " ".join(block[:2]) if block[0] == "audit" else " ".join(block)


def _check_path(setting: HclSetting, value: str, roots: list[Path]) -> None:
    if value.startswith(("http://", "https://")):
        return
    match = _LOCAL_PATH_PATTERN.search(value)
    path = Path(match[1]).resolve() if match else None
    is_outside_volumes = path is not None and not any(path.is_relative_to(root) for root in roots)
    if is_outside_volumes or ".." in value.split("/"):
        raise ValueError(
            f"line {setting.line} of the rendered Vault configuration: {setting.name} points to {value}, which is "
            "outside the container's volumes"
        )
