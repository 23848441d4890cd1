package main

import (
	"context"
	"errors"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// Each run of a workload gets a new key, so the key's version is the number of times that its write was applied.
var workloads = map[string]func(w *worker, key string){
	"put":        func(w *worker, key string) { w.put(key) },
	"txn":        (*worker).txn,
	"delete":     (*worker).putAndDelete,
	"get":        (*worker).get,
	"lease":      (*worker).grantAndRevoke,
	"keep-alive": (*worker).keepAlive,
	"ttl":        (*worker).timeToLive,
	"lock":       (*worker).lockAndUnlock,
}

type worker struct {
	client         *clientv3.Client
	session        *concurrency.Session
	ledger         *ledger
	requiresLeader bool
}

// call records one call, and reports whether it succeeded. Any retries are the client's own.
func (w *worker) call(method string, send func(context.Context) error) bool {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	if w.requiresLeader {
		ctx = clientv3.WithRequireLeader(ctx)
	}
	start := time.Now()
	err := send(ctx)
	w.ledger.recordCall(method, w.requiresLeader, time.Since(start), err)
	return err == nil
}

func (w *worker) put(key string) bool {
	ok := w.call("put", func(ctx context.Context) error {
		_, err := w.client.Put(ctx, key, "value")
		return err
	})
	w.ledger.expectKey(key, present.onlyIf(ok))
	return ok
}

// Both branches write, so that the comparison cannot hide a second copy.
func (w *worker) txn(key string) {
	ok := w.call("txn", func(ctx context.Context) error {
		isNew := clientv3.Compare(clientv3.ModRevision(key), "=", 0)
		_, err := w.client.Txn(ctx).If(isNew).Then(clientv3.OpPut(key, "new")).Else(clientv3.OpPut(key, "old")).Commit()
		return err
	})
	w.ledger.expectKey(key, present.onlyIf(ok))
}

func (w *worker) putAndDelete(key string) {
	if !w.put(key) {
		return
	}
	ok := w.call("delete", func(ctx context.Context) error {
		response, err := w.client.Delete(ctx, key, clientv3.WithPrevKV())
		// A second copy of the delete finds nothing, and a second copy of the put raises the version.
		if err == nil && (response.Deleted != 1 || response.PrevKvs[0].Version != 1) {
			w.ledger.recordDuplicate(key)
		}
		return err
	})
	w.ledger.expectKey(key, absent.onlyIf(ok))
}

func (w *worker) get(string) {
	w.call("get", func(ctx context.Context) error {
		response, err := w.client.Get(ctx, w.ledger.prefix)
		if err == nil && response.Count != 1 {
			return errors.New("wrong result: an existing key was not found")
		}
		return err
	})
}

func (w *worker) grantAndRevoke(string) {
	var lease *clientv3.LeaseGrantResponse
	if !w.call("grant", func(ctx context.Context) (err error) {
		lease, err = w.client.Grant(ctx, leaseSeconds)
		return err
	}) {
		w.ledger.failedGrants.Add(1)
		return
	}
	ok := w.call("revoke", func(ctx context.Context) error {
		_, err := w.client.Revoke(ctx, lease.ID)
		return err
	})
	w.ledger.expectLease(lease.ID, absent.onlyIf(ok))
}

func (w *worker) keepAlive(string) {
	w.call("keep-alive", func(ctx context.Context) error {
		_, err := w.client.KeepAliveOnce(ctx, w.session.Lease())
		return err
	})
}

func (w *worker) timeToLive(string) {
	w.call("ttl", func(ctx context.Context) error {
		response, err := w.client.TimeToLive(ctx, w.session.Lease())
		if err == nil && response.TTL <= 0 {
			return errors.New("wrong result: a live lease was reported as expired")
		}
		return err
	})
}

// The lock is free, so that the time of the call does not include another holder's.
func (w *worker) lockAndUnlock(name string) {
	mutex := concurrency.NewMutex(w.session, name)
	if w.call("lock", mutex.Lock) {
		key := mutex.Key()
		w.ledger.expectKey(key, absent.onlyIf(w.call("unlock", mutex.Unlock)))
	}
}
