package main

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"go.uber.org/zap"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
)

const (
	// An empty store has revision 1.
	firstWrite   = 2
	pollInterval = 20 * time.Millisecond
	readTimeout  = 500 * time.Millisecond
	// Watches start up to 100 revisions in the past, so this lets some replay history and others find it compacted.
	maxCompactionLag = 150
)

// contents is the whole store at one revision.
type contents map[string]model.ValueRevision

// auditor reads the whole store at every revision, without using a watch.
type auditor struct {
	cancel context.CancelFunc
	mutex  sync.Mutex
	// Starts at firstWrite.
	states []contents
}

func newAuditor(endpoints []string) *auditor {
	ctx, cancel := context.WithCancel(context.Background())
	a := &auditor{cancel: cancel}
	var nodes []*clientv3.Client
	for _, endpoint := range endpoints {
		nodes = append(nodes, must(clientv3.New(clientv3.Config{Endpoints: []string{endpoint}, Logger: zap.NewNop()})))
	}
	go func() {
		for node := 0; ctx.Err() == nil; {
			if a.readNext(ctx, nodes[node]) != nil {
				// The node is down, or does not have the revision yet.
				node = (node + 1) % len(nodes)
				time.Sleep(pollInterval)
			}
		}
	}()
	return a
}

func (a *auditor) readNext(ctx context.Context, node *clientv3.Client) error {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	response, err := node.Get(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(a.revision()+1), clientv3.WithSerializable())
	if err != nil {
		return err
	}
	state := contents{}
	for _, kv := range response.Kvs {
		state[string(kv.Key)] = model.ValueRevision{
			Value: model.ToValueOrHash(string(kv.Value)), ModRevision: kv.ModRevision, Version: kv.Version,
		}
	}
	a.mutex.Lock()
	defer a.mutex.Unlock()
	a.states = append(a.states, state)
	return nil
}

// revision returns the last revision that was read.
func (a *auditor) revision() int64 {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	return firstWrite - 1 + int64(len(a.states))
}

func (a *auditor) stop() []contents {
	a.cancel()
	a.mutex.Lock()
	defer a.mutex.Unlock()
	return a.states
}

// compactBehind replaces etcd's compaction traffic, which would remove revisions before they are read. Each request
// names a higher revision than the last, so no later response depends on whether a failed one was persisted.
func (a *auditor) compactBehind(c *client.RecordingClient, finish <-chan struct{}) {
	var last int64
	for {
		select {
		case <-finish:
			return
		case <-time.After(traffic.CompactionDefault.Period):
		}
		revision := a.revision()
		if rand.N(10) > 0 {
			revision -= rand.Int64N(maxCompactionLag)
		}
		if revision > last {
			last = revision
			ctx, cancel := context.WithTimeout(context.Background(), traffic.RequestTimeout)
			// The client records the outcome.
			_, _ = c.Compact(ctx, revision)
			cancel()
		}
	}
}
