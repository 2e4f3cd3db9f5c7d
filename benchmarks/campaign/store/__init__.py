"""A second application, made of third-party servers, and its faults."""
