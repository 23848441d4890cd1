"""Calls grpc.testing.TestService with grpcio: client.py HOST:PORT CASE. Exits with 1 if the case fails."""

import sys
import threading

import grpc

REQUEST_SIZES = (27182, 8, 1828, 45904)
RESPONSE_SIZES = (31415, 9, 2653, 58979)


def varint(value):
    encoded = b""
    while value > 127:
        encoded += bytes((value & 127 | 128,))
        value >>= 7
    return encoded + bytes((value,))


def field(number, value):
    """A field of a protobuf message: a number, or bytes."""
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    return varint(number << 3 | 2) + varint(len(value)) + value


def payload(size):
    return field(2, bytes(size))


def simple_request(size, response_size):
    return field(2, response_size) + field(3, payload(size))


def streaming_request(size, response_size, interval_us=0):
    parameters = field(1, response_size) + field(2, interval_us)
    return field(2, parameters) + field(3, payload(size))


class TestService:
    def __init__(self, address):
        self.channel = grpc.insecure_channel(address)
        path = "/grpc.testing.TestService/"
        self.empty_call = self.channel.unary_unary(path + "EmptyCall")
        self.unary_call = self.channel.unary_unary(path + "UnaryCall")
        self.output_call = self.channel.unary_stream(path + "StreamingOutputCall")
        self.input_call = self.channel.stream_unary(path + "StreamingInputCall")
        self.duplex_call = self.channel.stream_stream(path + "FullDuplexCall")
        self.half_duplex_call = self.channel.stream_stream(path + "HalfDuplexCall")


def expect(actual, expected):
    if actual != expected:
        sys.exit(f"expected {expected!r:.200}, got {actual!r:.200}")


def failure_of(call):
    """Returns the error that a call fails with."""
    try:
        call()
    except grpc.RpcError as error:
        return error
    sys.exit("the call did not fail")


def empty_unary(service):
    expect(service.empty_call(b""), b"")


def large_unary(service):
    expect(service.unary_call(simple_request(271828, 314159)), field(1, payload(314159)))


def compressed_unary(service):
    for algorithm in (grpc.Compression.Gzip, grpc.Compression.Deflate):
        response = service.unary_call(simple_request(271828, 314159), compression=algorithm)
        expect(response, field(1, payload(314159)))


def compressed_streaming(service):
    requests = (field(1, payload(size)) for size in REQUEST_SIZES)
    response = service.input_call(requests, compression=grpc.Compression.Gzip)
    expect(response, field(1, sum(REQUEST_SIZES)))


def server_streaming(service):
    request = b"".join(field(2, field(1, size)) for size in RESPONSE_SIZES)
    expect([len(response) for response in service.output_call(request)],
           [len(field(1, payload(size))) for size in RESPONSE_SIZES])


def ping_pong(service):
    answered = threading.Semaphore(1)

    def requests():
        for size, response_size in zip(REQUEST_SIZES, RESPONSE_SIZES):
            answered.acquire()
            yield streaming_request(size, response_size)

    sizes = []
    for response in service.duplex_call(requests()):
        sizes.append(len(response))
        answered.release()
    expect(sizes, [len(field(1, payload(size))) for size in RESPONSE_SIZES])


def half_duplex(service):
    requests = (streaming_request(size, 10) for size in REQUEST_SIZES)
    expect(list(service.half_duplex_call(requests)), [field(1, payload(10))] * len(REQUEST_SIZES))


def deadline(service):
    slow = streaming_request(1, 1, interval_us=500_000)
    error = failure_of(lambda: list(service.duplex_call(iter((slow,)), timeout=0.05)))
    expect(error.code(), grpc.StatusCode.DEADLINE_EXCEEDED)


def cancel(service):
    call = service.output_call(field(2, field(1, 1)) + field(2, field(1, 1) + field(2, 500_000)))
    next(call)
    call.cancel()
    expect(failure_of(lambda: next(call)).code(), grpc.StatusCode.CANCELLED)
    empty_unary(service)


def status_and_message(service):
    message = "\t\nspaces, 100 %, \u00fc, \u263a and \U0001f608\r\n"
    request = field(7, field(1, 2) + field(2, message.encode()))
    for call in (lambda: service.unary_call(request), lambda: list(service.duplex_call(iter((request,))))):
        error = failure_of(call)
        expect((error.code(), error.details()), (grpc.StatusCode.UNKNOWN, message))


def metadata(service):
    sent = (("x-grpc-test-echo-initial", "initial"), ("x-grpc-test-echo-trailing-bin", b"\x00\x0a\xff"))
    for _ in range(3):
        _, call = service.unary_call.with_call(simple_request(1, 1), metadata=sent)
        expect(("x-grpc-test-echo-initial", "initial") in call.initial_metadata(), True)
        expect(("x-grpc-test-echo-trailing-bin", b"\x00\x0a\xff") in call.trailing_metadata(), True)


def many_at_once(service):
    calls = [service.unary_call.future(simple_request(5000, 1000 + i)) for i in range(500)]
    for i, call in enumerate(calls):
        expect(call.result(), field(1, payload(1000 + i)))


if __name__ == "__main__":
    address, case = sys.argv[1:]
    globals()[case](TestService(address))
