import os
from pathlib import Path

import grpc


def connect() -> grpc.Channel:
    """Returns a channel to all nodes, with TLS, a token and retries."""
    endpoints = os.environ["BALSA_ENDPOINTS"].replace("https://", "")
    credentials = grpc.composite_channel_credentials(
        grpc.ssl_channel_credentials(tls_file("CA"), tls_file("KEY"), tls_file("CERT")),
        grpc.access_token_call_credentials(os.environ["BALSA_TOKEN"]),
    )
    options = {
        "grpc.service_config": Path("../service-config.json").read_text(),
        # gRPC expects this one name in every node's certificate.
        "grpc.default_authority": os.environ.get("TLS_SERVER_NAME", "localhost"),
        "grpc.keepalive_time_ms": 10_000,
        "grpc.max_reconnect_backoff_ms": 1_000,
    }
    return grpc.secure_channel(f"ipv4:{endpoints}", credentials, list(options.items()))


def tls_file(name: str) -> bytes | None:
    path = os.environ.get(f"BALSA_CLIENT_TLS_{name}")
    return Path(path).read_bytes() if path else None
