"""Object storage: admission, field ownership, the etcd backend and watch caches. Start with ``registry``."""
