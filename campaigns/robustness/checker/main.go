// Command checker runs etcd's robustness traffic against an empty cluster until its standard input closes, and then
// has etcd's validators judge the history. The last line of its output is the outcome, as JSON.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/anishathalye/porcupine"
	"go.uber.org/zap"
	"golang.org/x/time/rate"

	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
)

const (
	// How long clients, watches and the auditor may take to finish once the faults have ended.
	finishTimeout        = time.Minute
	linearizationTimeout = 5 * time.Minute
)

var traffics = map[string]traffic.Traffic{
	"kubernetes":       traffic.Kubernetes,
	"kubernetes-churn": traffic.KubernetesCreateDelete,
	"leases":           traffic.EtcdPutDeleteLease,
	"puts":             traffic.EtcdPut,
	"deletes":          traffic.EtcdDelete,
}

// outcome mirrors Outcome in ../round.ts.
type outcome struct {
	// Each check's problem, or "" if it passed.
	Checks map[string]string `json:"checks"`
	Counts map[string]int    `json:"counts"`
}

func main() {
	endpoints := flag.String("endpoints", "", "client addresses, separated by commas")
	name := flag.String("traffic", "kubernetes", "kind of traffic")
	dir := flag.String("history", "", "directory for the history; replaced if it exists")
	deadlines := flag.Bool("deadlines", false, "send puts with very short deadlines instead, and look for duplicates")
	flag.Parse()
	if *deadlines {
		raceDeadlines(strings.Split(*endpoints, ",")).print()
		return
	}
	load, ok := traffics[*name]
	if !ok || *endpoints == "" || *dir == "" {
		flag.Usage()
		os.Exit(2)
	}
	config := zap.NewDevelopmentConfig()
	config.DisableStacktrace = true
	logger := must(config.Build())

	clients := client.NewSet(identity.NewIDProvider(), time.Now())
	audit := newAuditor(strings.Split(*endpoints, ","))
	result := outcome{Checks: map[string]string{}}
	result.record("catch-up", drive(logger, strings.Split(*endpoints, ","), load, clients, audit))
	reports := clients.Reports()
	result.Counts = count(reports)

	detail := report.TrafficDetail{ExpectUniqueRevision: load.ExpectUniqueRevision()}
	history := must(report.NewTestReport(logger, *dir, nil, &detail))
	history.SetClientReports(reports)
	// Saved first, because the validators panic on some impossible histories.
	check(history.SaveEtcdData())
	states := audit.stop()
	save(filepath.Join(*dir, "revisions.json"), states)

	if result.Checks["catch-up"] == "" {
		result.judge(logger, *dir, reports, states, validate.Config{ExpectRevisionUnique: detail.ExpectUniqueRevision})
	}
	result.print()
}

// judge runs etcd's validators. One that times out fails.
func (o outcome) judge(logger *zap.Logger, dir string, reports []report.ClientReport, states []contents, config validate.Config) {
	persisted, unacknowledged, err := persistedRequests(reports, states)
	settled := settle(reports, unacknowledged)
	if err == nil {
		err = narrow(settled)
	}
	o.record("revisions", err)
	o.Counts["revisions"] = len(states)
	o.Counts["unacknowledged revisions"] = len(unacknowledged)
	if err != nil {
		return
	}
	save(filepath.Join(dir, "persisted.json"), persisted)
	judged := validate.ValidateAndReturnVisualize(logger, config, settled, persisted, linearizationTimeout)
	check(judged.Assumptions.Error())
	for name, each := range map[string]validate.Result{
		"linearizability":     judged.Linearization.Result,
		"watches":             judged.Watch,
		"reads at a revision": judged.Serializable,
	} {
		if each.Status == validate.Unknown {
			o.record(name, errors.New("not checked"))
		} else {
			o.record(name, each.Error())
		}
	}
	if judged.Linearization.Status == validate.Failure {
		check(porcupine.VisualizePath(judged.Linearization.Model, judged.Linearization.Info, filepath.Join(dir, "history.html")))
	}
}

// drive runs the traffic. It fails unless the cluster then accepts a last write, which reaches a watch on every node.
func drive(logger *zap.Logger, endpoints []string, load traffic.Traffic, clients *client.ClientSet, audit *auditor) error {
	ctx := context.Background()
	// etcd's 200 ms would fail most requests on a busy machine. A write must also outlast an election to be resent.
	traffic.RequestTimeout = 2 * time.Second
	check(traffic.CheckEmptyDatabaseAtStart(ctx, logger, endpoints, clients))

	lastRevision := make(chan int64, 1)
	watched := make(chan error, 1)
	go func() {
		watched <- client.CollectClusterWatchEvents(ctx, client.CollectClusterWatchEventsParam{
			Lg: zap.NewNop(), Endpoints: endpoints, MaxRevisionChan: lastRevision, ClientSet: clients,
		})
	}()

	var running sync.WaitGroup
	finish := make(chan struct{})
	profile := traffic.KeyValueMedium
	limiter := rate.NewLimiter(rate.Limit(profile.MaximalQPS), int(profile.MaximalQPS))
	keys, objects := traffic.NewKeyStore(10, "key"), traffic.NewKubernetesStorage()
	check(traffic.SimulateKeyValueTraffic(ctx, &running, &profile, endpoints, clients, load, traffic.RunTrafficLoopParam{
		QPSLimiter:                         limiter,
		IDs:                                clients.IdentityProvider(),
		LeaseIDStorage:                     identity.NewLeaseIDStorage(),
		NonUniqueRequestConcurrencyLimiter: traffic.NewConcurrencyLimiter(profile.MaxNonUniqueRequestConcurrency),
		KeyStore:                           keys,
		Storage:                            objects,
		Finish:                             finish,
	}))
	check(traffic.SimulateWatchTraffic(ctx, &running, &traffic.WatchDefault, endpoints, clients, load, traffic.RunWatchLoopParam{
		Config: traffic.WatchDefault, QPSLimiter: limiter, KeyStore: keys, Storage: objects, Finish: finish, Logger: logger,
	}))
	compactor := must(clients.NewClient(endpoints))
	running.Go(func() { audit.compactBehind(compactor, finish) })

	must(io.Copy(io.Discard, os.Stdin))
	close(finish)

	var awaited atomic.Value
	done := make(chan error, 1)
	go func() {
		awaited.Store("the clients' last requests")
		running.Wait()
		awaited.Store("a last write")
		revision := putLast(must(clients.NewClient(endpoints)))
		awaited.Store("reads of every revision")
		for audit.revision() < revision {
			time.Sleep(pollInterval)
		}
		awaited.Store("the last write to reach a watch on every node")
		lastRevision <- revision
		done <- <-watched
	}()
	select {
	case err := <-done:
		return err
	case <-time.After(finishTimeout):
		return fmt.Errorf("timed out waiting for %s", awaited.Load())
	}
}

// putLast writes until it succeeds, because the validators need a history that ends with an acknowledged write.
func putLast(c *client.RecordingClient) int64 {
	for attempt := 0; ; attempt++ {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		response, err := c.Put(ctx, "last", fmt.Sprint(attempt))
		cancel()
		if err == nil {
			return response.Header.Revision
		}
		time.Sleep(traffic.RequestTimeout)
	}
}

func count(reports []report.ClientReport) map[string]int {
	counts := map[string]int{}
	for _, each := range reports {
		for _, operation := range each.KeyValue {
			response := operation.Output.(model.MaybeEtcdResponse)
			switch {
			case response.Error != "":
				counts["failed requests"]++
			case response.Compact != nil:
				counts["compactions"]++
			default:
				counts["responses"]++
			}
		}
		counts["watches"] += len(each.Watch)
		counts["events"] += each.WatchEventCount()
		for _, watch := range each.Watch {
			for _, response := range watch.Responses {
				if response.IsProgressNotify {
					counts["progress notifications"]++
				}
			}
		}
	}
	return counts
}

func (o outcome) record(name string, err error) {
	o.Checks[name] = ""
	if err != nil {
		o.Checks[name] = err.Error()
	}
}

func (o outcome) print() {
	fmt.Printf("\n%s\n", must(json.Marshal(o)))
}

func save(path string, value any) {
	check(os.WriteFile(path, must(json.Marshal(value)), 0o644))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
