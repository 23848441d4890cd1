"""Takes a lock, and then runs the job with the given id unless it is done."""

import os
import socket
import sys
import threading
import time
from contextlib import contextmanager

import grpc
import balsa_pb2 as pb
import balsa_pb2_grpc as rpc
from cluster import call, connect

TTL_SECONDS = 15


def main(job_id: str) -> None:
    channel = connect()
    kv, locks = rpc.KvStub(channel), rpc.LocksStub(channel)

    with renewed_lease(kv) as lease:
        lock = wait(locks.Lock, pb.LockRequest(name="examples/lock", lease=lease))
        work(f"holding the lock with token {lock.token}")
        call(locks.Unlock, pb.UnlockRequest(name="examples/lock", lease=lease))

    with renewed_lease(kv) as lease:
        job = wait(locks.StartJob, pb.StartJobRequest(id=job_id, lease=lease, remember_forever=True))
        if job.decision == pb.JOB_DECISION_RUN:
            work(f"running the job with token {job.token}")
            call(locks.FinishJob, pb.FinishJobRequest(handle=job.handle, succeeded=True))
        print("the job is done")


def work(description: str) -> None:
    print(f"{description}; press Enter to finish", flush=True)
    sys.stdin.readline()


def wait(method, request):
    """Calls without a deadline, which can cost the place in the queue. A wait can outlast gRPC's five attempts."""
    while True:
        try:
            # With this header, a node that is cut off refuses the call instead of waiting for a leader.
            return method(request, metadata=[("hasleader", "true")])
        except grpc.RpcError as error:
            if error.code() != grpc.StatusCode.UNAVAILABLE:
                raise


@contextmanager
def renewed_lease(kv: rpc.KvStub):
    """Yields a lease, and revokes it afterward. Exits if it may be lost, because the work must stop."""
    granted_at = time.monotonic()
    owner = pb.LeaseOwner(host=socket.gethostname(), pid=os.getpid(), since_ms=int(time.time() * 1000))
    lease = call(kv.GrantLease, pb.GrantLeaseRequest(ttl_ms=TTL_SECONDS * 1000, owner=owner)).lease
    finished = threading.Event()

    def renew() -> None:
        sent_at = granted_at
        while not finished.wait(sent_at + TTL_SECONDS / 5 - time.monotonic()):
            # The TTL counts from when the last renewal was sent. A tenth is left for clock drift.
            deadline, sent_at = sent_at + 0.9 * TTL_SECONDS, time.monotonic()
            request = pb.KeepLeaseAliveRequest(leases=[lease])
            try:
                if call(kv.KeepLeaseAlive, request, timeout=deadline - sent_at).leases[0].ttl_ms == 0:
                    raise RuntimeError("it expired or was revoked")
            except (grpc.RpcError, RuntimeError) as error:
                print(f"lost the lease: {error}", file=sys.stderr)
                os._exit(1)

    renewer = threading.Thread(target=renew)
    renewer.start()
    try:
        yield lease
    finally:
        finished.set()
        renewer.join()
        call(kv.RevokeLease, pb.RevokeLeaseRequest(lease=lease))


if len(sys.argv) != 2:
    sys.exit("usage: job.py ID")
main(sys.argv[1])
