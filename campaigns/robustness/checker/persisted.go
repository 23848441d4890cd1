package main

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/anishathalye/porcupine"

	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
)

type operationID struct {
	client int
	call   int64
}

// effect is the revision that a request created, and a time by which it had done so.
type effect struct{ revision, deadline int64 }

// persistedRequests reconstructs what etcd's tests read from its write-ahead log, without looking at any watch.
//
// A revision belongs to the request that was acknowledged with it, or else to one whose outcome its client never
// learned. In both cases, etcd's model must turn that request into exactly what the auditor read at the revision.
// Requests that changed no key are left out, except lease grants. The second result has the revisions of the
// unacknowledged requests.
func persistedRequests(reports []report.ClientReport, states []contents) ([]model.EtcdRequest, map[operationID]effect, error) {
	var all, unknown []porcupine.Operation
	for _, each := range reports {
		all = append(all, each.KeyValue...)
	}
	var persisted []model.EtcdRequest
	state := model.DeterministicModel(model.ModelKeys(all)).Init().(model.EtcdState)
	acknowledged := map[int64][]porcupine.Operation{}
	for _, operation := range all {
		request, response := operation.Input.(model.EtcdRequest), operation.Output.(model.MaybeEtcdResponse)
		switch {
		case request.IsRead() || request.Type == model.Compact:
		case request.Type == model.LeaseGrant:
			// No client knows a lease before it is granted, so all grants can come first.
			state, _ = state.Step(request)
			persisted = append(persisted, request)
		case response.Error != "":
			unknown = append(unknown, operation)
		case request.Type == model.LeaseRevoke || changesKeys(request.Txn, response.Txn):
			acknowledged[response.Revision] = append(acknowledged[response.Revision], operation)
		}
	}
	// If several requests explain a revision, prefer the most recent, and one that leaves its lease usable.
	rank := func(operation porcupine.Operation) int64 {
		if operation.Input.(model.EtcdRequest).Type == model.LeaseRevoke {
			return 0
		}
		return operation.Call
	}
	slices.SortFunc(unknown, func(a, b porcupine.Operation) int { return cmp.Compare(rank(b), rank(a)) })

	unacknowledged := map[operationID]effect{}
	for i, read := range states {
		revision := int64(firstWrite + i)
		deadline := firstSeen(all, revision)
		explains := func(operation porcupine.Operation) bool {
			if operation.Call > deadline {
				return false
			}
			next, _ := state.Step(operation.Input.(model.EtcdRequest))
			return next.Revision == revision && maps.Equal(contentsOf(next), read)
		}
		var request model.EtcdRequest
		if at := slices.IndexFunc(acknowledged[revision], explains); at >= 0 {
			request = acknowledged[revision][at].Input.(model.EtcdRequest)
		} else if at := slices.IndexFunc(unknown, explains); at >= 0 {
			request = unknown[at].Input.(model.EtcdRequest)
			unacknowledged[operationID{unknown[at].ClientId, unknown[at].Call}] = effect{revision, deadline}
			unknown = slices.Delete(unknown, at, at+1)
		} else {
			return nil, nil, fmt.Errorf("no request explains revision %d, which changed %v to %v", revision, contentsOf(state), read)
		}
		state, _ = state.Step(request)
		persisted = append(persisted, request)
	}
	return persisted, unacknowledged, nil
}

// settle gives every failed write a definite outcome: it created its revision, or it never happened. etcd does so only
// for writes with a unique value, and the others make the search exponential after a few faults. This only takes
// choices away from the search, so it cannot make an illegal history legal.
func settle(reports []report.ClientReport, unacknowledged map[operationID]effect) []report.ClientReport {
	settled := slices.Clone(reports)
	for i, each := range reports {
		settled[i].KeyValue = nil
		for _, operation := range each.KeyValue {
			request := operation.Input.(model.EtcdRequest)
			if !request.IsRead() && operation.Output.(model.MaybeEtcdResponse).Error != "" {
				effect, happened := unacknowledged[operationID{operation.ClientId, operation.Call}]
				if !happened {
					continue
				}
				operation.Output = model.MaybeEtcdResponse{Persisted: true, PersistedRevision: effect.revision}
				operation.Return = effect.deadline
			}
			settled[i].KeyValue = append(settled[i].KeyValue, operation)
		}
	}
	return settled
}

// narrow moves the start of each operation past the starts of those with lower revisions, which must precede it. That
// keeps the search short on a busy machine, where many requests overlap. Like settle, it only takes choices away.
func narrow(reports []report.ClientReport) error {
	revisionOf := func(operation *porcupine.Operation) int64 {
		response := operation.Output.(model.MaybeEtcdResponse)
		return max(response.Revision, response.PersistedRevision)
	}
	byRevision := map[int64][]*porcupine.Operation{}
	for _, each := range reports {
		for i := range each.KeyValue {
			if revision := revisionOf(&each.KeyValue[i]); revision > 0 {
				byRevision[revision] = append(byRevision[revision], &each.KeyValue[i])
			}
		}
	}
	var latest porcupine.Operation
	for _, revision := range slices.Sorted(maps.Keys(byRevision)) {
		before := latest
		for _, operation := range byRevision[revision] {
			if operation.Return <= before.Call {
				return fmt.Errorf("the request that started at %d ns got revision %d, but an earlier response had %d",
					before.Call, revisionOf(&before), revision)
			}
			if operation.Call > latest.Call {
				latest = *operation
			}
			operation.Call = max(operation.Call, min(before.Call+1, operation.Return-1))
		}
	}
	return nil
}

func changesKeys(request *model.TxnRequest, response *model.TxnResponse) bool {
	operations := request.OperationsOnSuccess
	if response.Failure {
		operations = request.OperationsOnFailure
	}
	return slices.ContainsFunc(operations, func(o model.EtcdOperation) bool { return o.Type == model.PutOperation }) ||
		slices.ContainsFunc(response.Results, func(r model.EtcdOperationResult) bool { return r.Deleted > 0 })
}

// firstSeen returns when a response first showed that the revision exists.
func firstSeen(operations []porcupine.Operation, revision int64) int64 {
	first := int64(math.MaxInt64)
	for _, operation := range operations {
		if operation.Return < first && operation.Output.(model.MaybeEtcdResponse).Revision >= revision {
			first = operation.Return
		}
	}
	return first
}

func contentsOf(state model.EtcdState) contents {
	keys, values, _ := state.KeysValueLeases()
	result := contents{}
	for i, key := range keys {
		result[key] = values[i]
	}
	return result
}
