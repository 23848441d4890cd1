// Calls a cluster through one fault with etcd's client in its default configuration.
//
// Usage: client PREFIX ENDPOINT...
//
// It prints "ready" once every workload is running back to back, so that the fault finds calls in flight. A line on
// standard input slows the workloads down. At the end of the input, it audits the store and prints a report as JSON.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
)

const (
	callTimeout = 30 * time.Second
	maxPause    = 600 * time.Millisecond
	// No lease may expire during a run.
	leaseSeconds = 3600
)

func main() {
	prefix, endpoints := os.Args[1], os.Args[2:]
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	client, auditor := connect(endpoints), connect(endpoints[:1])
	session := must(concurrency.NewSession(client, concurrency.WithTTL(leaseSeconds), concurrency.WithContext(ctx)))
	defer session.Close()
	must(client.Put(ctx, prefix, "value"))
	ledger := newLedger(ctx, auditor, prefix)

	var started, finished sync.WaitGroup
	var isSlow atomic.Bool
	running, stop := context.WithCancel(ctx)
	for name, workload := range workloads {
		for _, requiresLeader := range []bool{false, true} {
			w := &worker{client, session, ledger, requiresLeader}
			started.Add(1)
			finished.Go(func() {
				for i := 0; running.Err() == nil; i++ {
					workload(w, fmt.Sprintf("%s%s/%t/%d", prefix, name, requiresLeader, i))
					if i == 0 {
						started.Done()
					}
					if isSlow.Load() {
						pause(running)
					}
				}
			})
		}
	}
	started.Wait()
	fmt.Println("ready")
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		isSlow.Store(true)
	}
	stop()
	finished.Wait()
	fmt.Println(string(must(json.Marshal(ledger.audit(ctx)))))
}

func pause(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-time.After(rand.N(maxPause)):
	}
}

func connect(endpoints []string) *clientv3.Client {
	return must(clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()}))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}
