package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	hastyWriters   = 4
	putsPerWriter  = 1000
	minAppliedLate = 100
)

// raceDeadlines puts each key once, with a deadline that often expires first, and then looks for keys that were written
// twice. etcd's client repeats even a write if the server reports the deadline before the client's own timer does.
func raceDeadlines(endpoints []string) outcome {
	c := must(clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()}))
	defer c.Close()
	putAndWait := func(key string) {
		ctx, cancel := context.WithTimeout(context.Background(), finishTimeout)
		defer cancel()
		// An election fails the put that it interrupts.
		for _, err := c.Put(ctx, key, ""); err != nil; _, err = c.Put(ctx, key, "") {
			if ctx.Err() != nil {
				check(err)
			}
			time.Sleep(100 * time.Millisecond)
		}
	}

	putAndWait("first")
	var timedOut sync.Map
	var running sync.WaitGroup
	for writer := range hastyWriters {
		running.Go(func() {
			for i := range putsPerWriter {
				key := fmt.Sprintf("once/%d/%d", writer, i)
				ctx, cancel := context.WithTimeout(context.Background(), time.Duration(500+i*7%3500)*time.Microsecond)
				if _, err := c.Put(ctx, key, ""); err != nil {
					timedOut.Store(key, true)
				}
				cancel()
			}
		})
	}
	running.Wait()
	putAndWait("last")

	ctx, cancel := context.WithTimeout(context.Background(), finishTimeout)
	defer cancel()
	stored := must(c.Get(ctx, "once/", clientv3.WithPrefix())).Kvs
	appliedLate, appliedTwice := 0, 0
	for _, kv := range stored {
		if _, ok := timedOut.Load(string(kv.Key)); ok {
			appliedLate++
		}
		if kv.Version > 1 {
			appliedTwice++
		}
	}

	result := outcome{
		Checks: map[string]string{"duplicates": "", "coverage": ""},
		Counts: map[string]int{"puts applied": len(stored), "of them after a timeout": appliedLate},
	}
	if appliedTwice > 0 {
		result.Checks["duplicates"] = fmt.Sprintf("%d puts were applied twice", appliedTwice)
	}
	if appliedLate < minAppliedLate {
		result.Checks["coverage"] = fmt.Sprintf("%d puts were applied after a timeout instead of at least %d", appliedLate, minAppliedLate)
	}
	return result
}
