package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// The fields are those of ClientReport in go-client.ts.
type report struct {
	Calls         int       `json:"calls"`
	Failures      []failure `json:"failures"`
	Duplicated    []string  `json:"duplicated"`
	Lost          []string  `json:"lost"`
	LongestMs     int64     `json:"longestMs"`
	LongestMethod string    `json:"longestMethod"`
}

type failure struct {
	Method         string `json:"method"`
	Message        string `json:"message"`
	RequiresLeader bool   `json:"requiresLeader"`
	IsNoLeader     bool   `json:"isNoLeader"`
}

type expectation int

const (
	unknown expectation = iota
	present
	absent
)

// A write that failed may or may not have been applied.
func (e expectation) onlyIf(acknowledged bool) expectation {
	if acknowledged {
		return e
	}
	return unknown
}

// A ledger records the responses, and compares them with the store at the end.
type ledger struct {
	// It has one endpoint, because etcd lists leases without waiting for the node to catch up.
	auditor      *clientv3.Client
	prefix       string
	failedGrants atomic.Int64

	mutex  sync.Mutex
	report report
	keys   map[string]expectation
	leases map[clientv3.LeaseID]expectation
}

func newLedger(ctx context.Context, auditor *clientv3.Client, prefix string) *ledger {
	l := &ledger{
		auditor: auditor,
		prefix:  prefix,
		report:  report{Failures: []failure{}, Duplicated: []string{}, Lost: []string{}},
		keys:    map[string]expectation{},
		leases:  map[clientv3.LeaseID]expectation{},
	}
	for _, lease := range l.listLeases(ctx) {
		l.leases[lease.ID] = unknown
	}
	return l
}

func (l *ledger) recordCall(method string, requiresLeader bool, took time.Duration, err error) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.report.Calls++
	if took.Milliseconds() > l.report.LongestMs {
		l.report.LongestMs, l.report.LongestMethod = took.Milliseconds(), method
	}
	if err != nil {
		isNoLeader := errors.Is(err, rpctypes.ErrNoLeader)
		l.report.Failures = append(l.report.Failures, failure{method, err.Error(), requiresLeader, isNoLeader})
	}
}

func (l *ledger) recordDuplicate(name string) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.report.Duplicated = append(l.report.Duplicated, name)
}

func (l *ledger) expectKey(key string, expected expectation) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.keys[key] = expected
}

func (l *ledger) expectLease(id clientv3.LeaseID, expected expectation) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.leases[id] = expected
}

// audit must run after the workers have finished.
func (l *ledger) audit(ctx context.Context) report {
	exists := map[string]bool{}
	for _, entry := range must(l.auditor.Get(ctx, l.prefix, clientv3.WithPrefix())).Kvs {
		exists[string(entry.Key)] = true
		if entry.Version > 1 {
			l.recordDuplicate(string(entry.Key))
		}
	}
	for key, expected := range l.keys {
		if expected != unknown && exists[key] != (expected == present) {
			l.report.Lost = append(l.report.Lost, key)
		}
	}
	for _, lease := range l.listLeases(ctx) {
		name := fmt.Sprintf("lease %x", lease.ID)
		expected, isKnown := l.leases[lease.ID]
		if expected == absent {
			l.report.Lost = append(l.report.Lost, name)
		}
		// Each failed grant can account for one lease that no response named.
		if !isKnown && l.failedGrants.Add(-1) < 0 {
			l.recordDuplicate(name)
		}
	}
	return l.report
}

func (l *ledger) listLeases(ctx context.Context) []clientv3.LeaseStatus {
	// A linearizable read brings the node up to date.
	must(l.auditor.Get(ctx, l.prefix))
	return must(l.auditor.Leases(ctx)).Leases
}
