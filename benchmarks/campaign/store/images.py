"""The store's images, built from Debian's packages."""

from __future__ import annotations

from pathlib import Path

from campaign.application import POSTGRES
from support.real_cluster import programs
from support.real_cluster.images import Image, with_postgres

HAPROXY = "haproxy:test"
NGINX = "nginx:test"
PGBOUNCER = "pgbouncer:test"
REDIS = "redis:test"
API = "store/api:1.4"
API_WITHOUT_DRIVER = "store/api:1.5"


def download_images() -> dict[str, Image]:
    """Return the images by name. Call it before starting the cluster, whose network has no outside link."""
    programs.install()
    programs.install_extra(
        ("haproxy", "nginx", "pgbouncer", "redis-tools"),
        ("php-fpm", "php-pgsql", "php-redis", "php-igbinary"),
    )
    # Debian's redis-server is a link to redis-check-rdb.
    redis = {"/bin/redis-server": _find("bin/redis-check-rdb"), "/bin/redis-cli": _find("bin/redis-cli")}
    files = {
        HAPROXY: {"/bin/haproxy": _find("sbin/haproxy")},
        NGINX: {"/bin/nginx": _find("sbin/nginx")},
        PGBOUNCER: {"/bin/pgbouncer": _find("sbin/pgbouncer")},
        REDIS: redis,
        API: _list_php_files("pdo", "igbinary", "redis", "pdo_pgsql"),
        API_WITHOUT_DRIVER: _list_php_files("pdo", "igbinary", "redis"),
    }
    return {name: Image(paths, user="999") for name, paths in files.items()} | {POSTGRES: with_postgres()}


def _find(pattern: str) -> Path:
    """Find a file below /usr. A dependency that the host already has was not downloaded."""
    return [*programs.EXTRA.glob(f"usr/{pattern}"), *Path("/usr").glob(pattern)][0]


def _list_php_files(*extensions: str) -> dict[str, Path]:
    files = {"/bin/php-fpm": _find("sbin/php-fpm*"), "/usr/share/zoneinfo/UTC": _find("share/zoneinfo/UTC")}
    for name in extensions:
        path = _find(f"lib/php/*/{name}.so")
        files[f"/usr/lib/php/{path.parent.name}/{path.name}"] = path
    return files
