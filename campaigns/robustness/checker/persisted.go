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

// persistedRequests reconstructs what etcd's tests read from its write-ahead log, without looking at any watch.
//
// A revision belongs to the request that was acknowledged with it, or else to one whose outcome its client never
// learned. In both cases, etcd's model must turn that request into exactly what the auditor read at the revision.
// Requests that changed no key are left out, except lease grants. The second result counts unacknowledged revisions.
func persistedRequests(reports []report.ClientReport, states []contents) ([]model.EtcdRequest, int, error) {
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
	// If several requests explain a revision, the most recent is the most likely.
	slices.SortFunc(unknown, func(a, b porcupine.Operation) int { return cmp.Compare(b.Call, a.Call) })

	unacknowledged := 0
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
			unknown = slices.Delete(unknown, at, at+1)
			unacknowledged++
		} else {
			return nil, 0, fmt.Errorf("no request explains revision %d, which changed %v to %v", revision, contentsOf(state), read)
		}
		state, _ = state.Step(request)
		persisted = append(persisted, request)
	}
	return persisted, unacknowledged, nil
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
