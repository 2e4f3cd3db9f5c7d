"""Decide which values of a machine config or patch may be displayed, stored in a plan or exported.

A patch can put a secret anywhere, so a value is hidden unless its setting is known to be public.
"""

import re
from collections.abc import Callable, Mapping
from typing import Any

from meshlab.base.masking.text import may_hold_secret
from meshlab.base.masking.vocabulary import SECRET_NAMES
from meshlab.live.secret import Secret

_PUBLIC_PATH_PATTERN = re.compile(
    r"""(?:
      version | debug | persist | \w+\.(?:apiVersion|kind|name) | .*\.\$patch
    | machine\.(?:type|certSANs|network|install|time|sysctls|sysfs|features|kernel|udev|disks|controlPlane)
    | machine\.(?:nodeLabels|nodeAnnotations|nodeTaints|registries\.mirrors|files\.(?:path|op|permissions))
    | machine\.kubelet\.(?!credentialProviderConfig)\w+
    | machine\.systemDiskEncryption\.\w+\.(?:provider|cipher|keys\.(?:slot|kms))
    | (?:machine|cluster)\.(?:ca|acceptedCAs|aggregatorCA|etcd\.ca)\.crt
    | cluster\.(?:id|clusterName|controlPlane|network|discovery|proxy|coreDNS|externalCloudProvider)
    | cluster\.(?:extraManifests|inlineManifests\.name|adminKubeconfig|allowSchedulingOn\w+)
    | cluster\.(?:apiServer|controllerManager|scheduler|etcd)\.(?:image|extraArgs|extraVolumes|resources)
    | cluster\.(?:apiServer\.(?:certSANs|admissionControl|auditPolicy)|scheduler\.config|etcd\.\w*[sS]ubnets?)
    | (?:Link|LinkAlias|DummyLink|Bond|Bridge|VLAN|VRF|DHCPv[46]|Ethernet|Layer2VIP|Hostname|Resolver)Config
    | (?:StaticHost|TimeSync|RoutingRule|BlackholeRoute|NetworkRule|NetworkDefaultAction|KubeSpan\w*)Config
    | (?:Wireguard|RegistryMirror|WatchdogTimer|OOM|Zswap|Sysctl|Sysfs|KernelModule|TCPProbe)Config
    | (?:Kubelet|Kube(?:Node|Network|Proxy|Prism|CoreDNS|FlannelCNI|Scheduler|ControllerManager|APIServer))Config
    | Kube(?:AdmissionControl|AuditPolicy)Config
    | \w*VolumeConfig\.(?:provisioning|filesystem|mount|volumeType|encryption\.(?:provider|cipher|keys\.(?:slot|kms)))
    | ExtensionServiceConfig\.configFiles\.mountPath
    )(?:\..*)?""",
    re.VERBOSE,
)
"""Public settings. Outside the v1alpha1 document, a path starts with the kind. It has no list indexes."""
_SECRET_PATH_PATTERN = re.compile(
    rf"{SECRET_NAMES}|credential|auth|username|header|\.(?:env|extraKernelArgs)\b",
    re.IGNORECASE,
)
"""Exceptions within public settings, such as a WireGuard key or the flag ``oidc-client-secret``."""


def is_public(path: str, value: Any) -> bool:
    """Return whether a scalar may be shown.

    Examples
    --------
    >>> is_public("machine.sysctls.vm.swappiness", "10"), is_public("machine.files.content", "text")
    (True, False)
    """
    if value is None or str(value).lower() in ("", "true", "false"):
        return True
    return bool(
        _PUBLIC_PATH_PATTERN.fullmatch(path)
        and not _SECRET_PATH_PATTERN.search(path)
        and not may_hold_secret(str(value))
    )


def _wrap_as_secret(path: str, value: Any) -> Secret[str]:
    return Secret(str(value), name="a part of a machine configuration")


def mask_secrets(value: Any, path: str, mask: Callable[[str, Any], Any] = _wrap_as_secret) -> Any:
    """Return a copy of the value at a dotted path, with `mask(path, scalar)` for each scalar that is not public."""
    if isinstance(value, Mapping):
        return {
            key: mask_secrets(child, f"{path}.{key}".removeprefix("."), mask) for key, child in value.items()
        }
    if isinstance(value, list):
        return [mask_secrets(item, path, mask) for item in value]
    return value if is_public(path, value) else mask(path, value)
