"""Node components: the kubelet, its HTTPS server, volume mounts and the pod network. Start with ``kubelet``."""
