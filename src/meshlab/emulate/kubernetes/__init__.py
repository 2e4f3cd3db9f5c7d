"""The Kubernetes emulator: an API server on real etcd, the controllers, and one kubelet per machine.

Start with ``control_plane``, which runs the components of one control-plane node.

- ``server``: the REST API over mTLS, driven by the published OpenAPI schemas.
- ``storage``: admission, persistence and the watch cache.
- ``objects``: schemas, defaults, validation, patches and selectors.
- ``controllers``: the scheduler and the workload, volume and node controllers.
- ``node``: the kubelet.
- ``client``: the client that controllers and kubelets use for any API server, emulated or real.
- ``upstream``: runs the real control-plane binaries instead of the emulated ones.
"""
