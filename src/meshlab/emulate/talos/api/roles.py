"""Role-based access rules of the Talos API."""

ADMIN = "os:admin"
OPERATOR = "os:operator"
READER = "os:reader"
ETCD_BACKUP = "os:etcd:backup"
META_WRITER = "os:meta:writer"
IMPERSONATOR = "os:impersonator"

_READERS = frozenset({ADMIN, OPERATOR, READER})
_OPERATORS = frozenset({ADMIN, OPERATOR})
_ADMINS = frozenset({ADMIN})

_MACHINE_METHOD_ROLES = {
    "EtcdAlarmDisarm": _OPERATORS,
    "EtcdDefragment": _OPERATORS,
    "Reboot": _OPERATORS,
    "Shutdown": _OPERATORS,
    "ServiceStart": _OPERATORS,
    "ServiceStop": _OPERATORS,
    "ServiceRestart": _OPERATORS,
    "ImagePull": _OPERATORS,
    "EtcdSnapshot": _OPERATORS | {ETCD_BACKUP},
    "EtcdMemberList": _READERS | {ETCD_BACKUP},
    "EtcdStatus": _READERS | {ETCD_BACKUP},
    "EtcdAlarmList": _READERS | {ETCD_BACKUP},
    "MetaWrite": _ADMINS | {META_WRITER},
    "MetaDelete": _ADMINS | {META_WRITER},
    "ApplyConfiguration": _ADMINS | {READER},  # the handler allows readers only in maintenance mode
    "Containers": _READERS,
    "Dmesg": _READERS,
    "Events": _READERS,
    "Hostname": _READERS,
    "List": _READERS,
    "Logs": _READERS,
    "LogsContainers": _READERS,
    "Memory": _READERS,
    "Mounts": _READERS,
    "Netstat": _READERS,
    "Processes": _READERS,
    "ServiceList": _READERS,
    "Stats": _READERS,
    "Version": _READERS,
}

ALLOWED_ROLES: dict[str, frozenset[str]] = {
    **{f"/machine.MachineService/{method}": roles for method, roles in _MACHINE_METHOD_ROLES.items()},
    "/machine.ImageService/List": _READERS,
    "/machine.ImageService/Pull": _OPERATORS,
    "/cluster.ClusterService/HealthCheck": _READERS,
    "/storage.StorageService/Disks": _READERS,
    "/storage.StorageService/BlockDeviceWipe": _ADMINS | {READER},
    "/time.TimeService/Time": _READERS,
    "/cosi.resource.State/Get": _READERS,
    "/cosi.resource.State/List": _READERS,
    "/cosi.resource.State/Watch": _READERS,
}


def may_call(path: str, roles: frozenset[str]) -> bool:
    """Return whether any of the roles may call a method. Unlisted methods require ``os:admin``."""
    return bool(ALLOWED_ROLES.get(path, _ADMINS) & roles)
