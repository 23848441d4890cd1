import itertools
import os
import time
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
        # Only pings move a waiting call or a watch away from a silent node.
        "grpc.keepalive_time_ms": 3_000,
        "grpc.keepalive_timeout_ms": 3_000,
        "grpc.keepalive_permit_without_calls": 1,
        "grpc.http2.ping_timeout_ms": 3_000,
        "grpc.http2.max_pings_without_data": 0,
        "grpc.max_reconnect_backoff_ms": 1_000,
    }
    return grpc.secure_channel(f"ipv4:{endpoints}", credentials, list(options.items()))


def call(method, request, timeout: float = 60):
    """Makes a call that is safe to repeat. Attempt N gets N seconds, so a silent node cannot use up the timeout."""
    deadline = time.monotonic() + timeout
    for attempt in itertools.count(1):
        try:
            return method(request, timeout=min(attempt, deadline - time.monotonic()))
        except grpc.RpcError as error:
            is_transient = error.code() in (grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.UNAVAILABLE)
            if not is_transient or time.monotonic() >= deadline:
                raise


def tls_file(name: str) -> bytes | None:
    path = os.environ.get(f"BALSA_CLIENT_TLS_{name}")
    return Path(path).read_bytes() if path else None
