"""Adds 1 to a counter for each line of input, exactly once, and prints the sum."""

import sys

import balsa_pb2 as pb
import balsa_pb2_grpc as rpc
from cluster import call, connect

with connect() as channel:
    kv = rpc.KvStub(channel)
    session = call(kv.OpenSession, pb.OpenSessionRequest()).session
    for sequence, _ in enumerate(sys.stdin, start=1):
        # Every attempt has the same header, by which the cluster recognizes a duplicate.
        header = pb.RequestHeader(session=session, sequence=sequence, first_unacked=sequence)
        request = pb.IncrementRequest(key=b"examples/counter", amount=1, header=header)
        print(call(kv.Increment, request).counter, flush=True)
    call(kv.CloseSession, pb.CloseSessionRequest(session=session))
