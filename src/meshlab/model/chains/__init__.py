"""Chain replicas: what each one runs, the requests that it serves, and how it recovers. Start with `replicas`."""
