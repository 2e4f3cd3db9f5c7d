"""The Talos API of an emulated machine: a gRPC server with mutual TLS.

Start with `server`, which authorizes and routes calls. `services` maps each gRPC service to its handler class.
"""
