package main

import (
	"context"
	"fmt"
	"log"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// How long a step may take beyond its planned duration.
const timeout = 2 * time.Minute

// One measurement of a workload.
type round struct {
	*store
	ctx      context.Context
	cancel   context.CancelFunc
	prefix   string // No other round uses it.
	workers  int
	duration time.Duration
	call     call
	received []*atomic.Int64 // The number of events of each watch.
	leases   []clientv3.LeaseID
}

type result struct {
	Calls int     `json:"calls"`
	Rate  float64 `json:"rate"`
	P99Ms float64 `json:"p99Ms"`
}

func newRound(s *store, w workload) *round {
	r := &round{
		store:    s,
		prefix:   fmt.Sprintf("%s%x/", scratchPrefix, rand.Uint32()),
		workers:  w.workers,
		duration: time.Duration(s.Seconds * float64(time.Second)),
	}
	r.ctx, r.cancel = context.WithTimeout(context.Background(), r.duration+timeout)
	r.call = w.prepare(r)
	return r
}

// The rate includes the time until the last event arrives, so that a system gains nothing by delaying its watches.
func (r *round) run() result {
	latencies := make([][]time.Duration, r.workers)
	var workers sync.WaitGroup
	began := time.Now()
	for worker := range r.workers {
		workers.Go(func() {
			for len(latencies[worker]) == 0 || time.Since(began) < r.duration {
				start := time.Now()
				r.call(worker)
				latencies[worker] = append(latencies[worker], time.Since(start))
			}
		})
	}
	workers.Wait()
	all := slices.Concat(latencies...)
	r.awaitEvents(int64(len(all)))
	calls := float64(len(all))
	rate := calls / time.Since(began).Seconds()
	slices.Sort(all)
	p99 := all[int(math.Ceil(calls*0.99))-1]
	return result{Calls: len(all), Rate: rate, P99Ms: p99.Seconds() * 1000}
}

// Starts a watch that must receive one event per call, in order.
func (r *round) watch(client *clientv3.Client, onEvent func(*clientv3.Event), options ...clientv3.OpOption) {
	responses := client.Watch(r.ctx, r.prefix, append(options, clientv3.WithCreatedNotify())...)
	if first := <-responses; !first.Created || first.Err() != nil {
		log.Fatalf("could not create a watch: %v", first.Err())
	}
	received := new(atomic.Int64)
	r.received = append(r.received, received)
	go func() {
		var revision int64
		var err error
		for response := range responses {
			err = response.Err()
			for _, event := range response.Events {
				if event.Kv.ModRevision <= revision {
					log.Fatalf("a watch received revision %d after %d", event.Kv.ModRevision, revision)
				}
				revision = event.Kv.ModRevision
				onEvent(event)
				received.Add(1)
			}
		}
		if r.ctx.Err() != context.Canceled {
			log.Fatalf("a watch failed or timed out after %d events: %v", received.Load(), err)
		}
	}()
}

func (r *round) awaitEvents(expected int64) {
	for _, received := range r.received {
		for received.Load() < expected && r.ctx.Err() == nil {
			time.Sleep(time.Millisecond)
		}
		if received.Load() != expected {
			log.Fatalf("a watch received %d events instead of %d", received.Load(), expected)
		}
	}
}

// Grants a lease that lasts until the end of the round.
func (r *round) grant() clientv3.LeaseID {
	lease := must(r.client(0).Grant(r.ctx, int64((r.duration + timeout).Seconds())))
	r.leases = append(r.leases, lease.ID)
	return lease.ID
}

func (r *round) finish() {
	for _, lease := range r.leases {
		must(r.client(0).Revoke(r.ctx, lease))
	}
	r.cancel()
}
