// Takes a lock, and then runs the job with the given id unless it is done.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	balsa "example.com/app/balsa/v1"
	"example.com/app/cluster"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

const ttl = 15 * time.Second

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: job ID")
	}
	channel := cluster.Connect()
	defer channel.Close()
	kv, locks := balsa.NewKvClient(channel), balsa.NewLocksClient(channel)

	withLease(kv, func(lease uint64) {
		lock := wait(locks.Lock, &balsa.LockRequest{Name: "examples/lock", Lease: lease})
		work("holding the lock", lock.Token)
		cluster.Call(locks.Unlock, &balsa.UnlockRequest{Name: "examples/lock", Lease: lease})
	})

	withLease(kv, func(lease uint64) {
		job := wait(locks.StartJob, &balsa.StartJobRequest{Id: os.Args[1], Lease: lease, RememberForever: true})
		if job.Decision == balsa.JobDecision_JOB_DECISION_RUN {
			work("running the job", job.Token)
			cluster.Call(locks.FinishJob, &balsa.FinishJobRequest{Handle: job.Handle, Succeeded: true})
		}
		fmt.Println("the job is done")
	})
}

func work(description string, token uint64) {
	fmt.Printf("%s with token %d; press Enter to finish\n", description, token)
	fmt.Scanln()
}

// wait calls without a deadline, which can cost the place in the queue. A wait can outlast gRPC's five attempts.
func wait[In, Out any](method cluster.Method[In, Out], request In) Out {
	// With this header, a node that is cut off refuses the call instead of waiting for a leader.
	ctx := metadata.AppendToOutgoingContext(context.Background(), "hasleader", "true")
	for {
		response, err := method(ctx, request)
		if status.Code(err) != codes.Unavailable {
			return cluster.Must(response, err)
		}
	}
}

// withLease passes a lease to use, and revokes it afterward.
func withLease(kv balsa.KvClient, use func(lease uint64)) {
	grantedAt := time.Now()
	owner := &balsa.LeaseOwner{
		Host:    cluster.Must(os.Hostname()),
		Pid:     uint64(os.Getpid()),
		SinceMs: uint64(grantedAt.UnixMilli()),
	}
	lease := cluster.Call(kv.GrantLease, &balsa.GrantLeaseRequest{TtlMs: uint64(ttl.Milliseconds()), Owner: owner}).Lease
	ctx, stopRenewing := context.WithCancel(context.Background())
	go renew(ctx, kv, lease, grantedAt)
	use(lease)
	stopRenewing()
	cluster.Call(kv.RevokeLease, &balsa.RevokeLeaseRequest{Lease: lease})
}

// renew keeps a lease alive until ctx ends. It exits if the lease may be lost, because the work must stop.
func renew(ctx context.Context, kv balsa.KvClient, lease uint64, sentAt time.Time) {
	for {
		time.Sleep(ttl/5 - time.Since(sentAt))
		// The TTL counts from when the last renewal was sent. A tenth is left for clock drift.
		renewal, cancel := context.WithDeadline(ctx, sentAt.Add(ttl*9/10))
		sentAt = time.Now()
		response, err := cluster.Retry(renewal, kv.KeepLeaseAlive, &balsa.KeepLeaseAliveRequest{Leases: []uint64{lease}})
		cancel()
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			log.Fatalf("lost the lease: %v", err)
		case response.Leases[0].TtlMs == 0:
			log.Fatal("lost the lease: it expired or was revoked")
		}
	}
}
