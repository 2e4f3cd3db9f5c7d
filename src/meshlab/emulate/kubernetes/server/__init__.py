"""The emulated kube-apiserver. Start with ``apiserver`` for its lifecycle and ``rest`` for request handling."""
