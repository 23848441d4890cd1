"""Adds 1 to a counter for each line of input, exactly once, and prints the sum."""

import sys

import balsa_pb2 as pb
import balsa_pb2_grpc as rpc
from cluster import connect

with connect() as channel:
    kv = rpc.KvStub(channel)
    session = kv.OpenSession(pb.OpenSessionRequest(), timeout=60).session
    for sequence, _ in enumerate(sys.stdin, start=1):
        # gRPC retries with the same header, by which the cluster recognizes a duplicate.
        header = pb.RequestHeader(session=session, sequence=sequence, first_unacked=sequence)
        request = pb.IncrementRequest(key=b"examples/counter", amount=1, header=header)
        print(kv.Increment(request, timeout=60).counter, flush=True)
    kv.CloseSession(pb.CloseSessionRequest(session=session), timeout=60)
