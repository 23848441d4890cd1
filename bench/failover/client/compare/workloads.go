package main

import (
	"fmt"
	"log"
	"math/rand/v2"
	"strconv"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

const (
	pageKeys      = 500
	fanOutWatches = 900
)

type call func(worker int)

type workload struct {
	name    string
	workers int
	prepare func(*round) call
}

func workloadsOf(s *store) []workload {
	hotPod := func() string { return pod(1) }
	allPods := func() string { return podPrefix }
	anyPod := func() string { return pod(rand.N(s.Keys)) }
	anyPage := func() string { return pod(rand.N(s.Keys - pageKeys + 1)) }
	anyNamespace := func() string { return namespace(rand.N(s.Keys / podsPerNamespace)) }
	prefix, toEnd := clientv3.WithPrefix(), clientv3.WithRange(clientv3.GetPrefixRangeEnd(podPrefix))

	workloads := []workload{
		{"Get one hot key", 48, get(hotPod, 1)},
		{"Get a random key", 48, get(anyPod, 1)},
		{"List 100 keys", 6, get(anyNamespace, podsPerNamespace, prefix)},
		{"List a page of 500", 1, get(anyPage, pageKeys, toEnd, clientv3.WithLimit(pageKeys))},
		{"List 100 keys, no values", 6, get(anyNamespace, podsPerNamespace, prefix, clientv3.WithKeysOnly())},
		{"Count all keys", 3, get(allPods, 0, prefix, clientv3.WithCountOnly())},
	}
	for _, size := range s.UpdateBytes {
		workloads = append(workloads, updateWorkload(size))
	}
	return append(workloads, []workload{
		{updateName(s.ValueBytes) + ", 3 writers", 3, update(s.ValueBytes, 20)},
		{"Put a random key, with `prev_kv`", 48, putWithPrevious},
		{"Transaction of 100 puts", 6, transaction},
		{"Grant, put, revoke", 48, grantPutRevoke},
		{"Renew a lease", 48, renewLease},
		{"Contended mutex", 12, contendedMutex},
		{"One put to 900 watches", 1, fanOut},
		// This must be last, because access control stays on.
		{updateName(s.ValueBytes) + ", access control", 48, updateWithAccessControl},
	}...)
}

func get(key func() string, expectedKeys int, options ...clientv3.OpOption) func(*round) call {
	return func(r *round) call {
		return func(worker int) {
			response := must(r.client(worker).Get(r.ctx, key(), options...))
			if len(response.Kvs) != expectedKeys {
				log.Fatalf("a read returned %d keys instead of %d", len(response.Kvs), expectedKeys)
			}
		}
	}
}

func updateName(size int) string {
	if size < 1000 {
		return fmt.Sprintf("Update %d B, watched", size)
	}
	return fmt.Sprintf("Update %g KB, watched", float64(size)/1000)
}

// Larger objects are rarer, and have fewer writers.
func updateWorkload(size int) workload {
	switch {
	case size < 16_000:
		return workload{updateName(size), 48, update(size, 20)}
	case size < 128_000:
		return workload{updateName(size), 12, update(size, 10)}
	default:
		return workload{updateName(size), 3, update(size, 3)}
	}
}

// Writes as kube-apiserver does: a guarded put, and a watch with previous values at every node.
func update(size, keysPerWorker int) func(*round) call {
	checkEvent := func(event *clientv3.Event) {
		hasPrevious := event.PrevKv != nil && len(event.PrevKv.Value) == size
		if len(event.Kv.Value) != size || hasPrevious != event.IsModify() {
			log.Fatalf("an event of %s has a wrong value or previous value", event.Kv.Key)
		}
	}
	return func(r *round) call {
		for _, client := range r.clients {
			r.watch(client, checkEvent, clientv3.WithPrefix(), clientv3.WithPrevKV())
		}
		revisions := make([]int64, r.workers*keysPerWorker)
		return func(worker int) {
			number := worker*keysPerWorker + rand.N(keysPerWorker)
			key := r.prefix + strconv.Itoa(number)
			response := must(r.client(worker).Txn(r.ctx).
				If(clientv3.Compare(clientv3.ModRevision(key), "=", revisions[number])).
				Then(clientv3.OpPut(key, r.value(size))).
				Else(clientv3.OpGet(key)).
				Commit())
			if !response.Succeeded {
				log.Fatalf("the only writer of %s had a conflict", key)
			}
			revisions[number] = response.Header.Revision
		}
	}
}

func updateWithAccessControl(r *round) call {
	r.enableAccessControl(r.ctx)
	return update(r.ValueBytes, 20)(r)
}

func putWithPrevious(r *round) call {
	return func(worker int) {
		must(r.client(worker).Put(r.ctx, pod(rand.N(r.Keys)), r.value(r.ValueBytes), clientv3.WithPrevKV()))
	}
}

func transaction(r *round) call {
	return func(worker int) {
		group := rand.N(100)
		puts := make([]clientv3.Op, 100)
		for i := range puts {
			puts[i] = clientv3.OpPut(fmt.Sprintf("%s%d/%d", scratchPrefix, group, i), r.value(100))
		}
		must(r.client(worker).Txn(r.ctx).Then(puts...).Commit())
	}
}

func grantPutRevoke(r *round) call {
	return func(worker int) {
		client := r.client(worker)
		lease := must(client.Grant(r.ctx, 60))
		must(client.Put(r.ctx, r.prefix+strconv.Itoa(worker), "up", clientv3.WithLease(lease.ID)))
		must(client.Revoke(r.ctx, lease.ID))
	}
}

func renewLease(r *round) call {
	lease := r.grant()
	return func(worker int) {
		must(r.client(worker).KeepAliveOnce(r.ctx, lease))
	}
}

func contendedMutex(r *round) call {
	mutexes := make([]*concurrency.Mutex, r.workers)
	for worker := range mutexes {
		lease := concurrency.WithLease(r.grant())
		session := must(concurrency.NewSession(r.client(worker), lease, concurrency.WithContext(r.ctx)))
		mutexes[worker] = concurrency.NewMutex(session, r.prefix)
	}
	return func(worker int) {
		check(mutexes[worker].Lock(r.ctx))
		check(mutexes[worker].Unlock(r.ctx))
	}
}

func fanOut(r *round) call {
	var pending sync.WaitGroup
	for i := range fanOutWatches {
		r.watch(r.client(i), func(*clientv3.Event) { pending.Done() })
	}
	return func(worker int) {
		pending.Add(fanOutWatches)
		must(r.client(worker).Put(r.ctx, r.prefix, r.value(500)))
		pending.Wait()
	}
}
