// Uses a cluster with etcd's client and gRPC keepalive, for the campaign "impairments". It is in this module so that
// both programs use one version of the client.
//
// Usage: keepalive ENDPOINT...
//
// Its streams start at the first endpoint. A line on standard input adds the others, and the end of the input stops it.
// It prints one line of JSON per event, and repeats what fails, as an application would.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
)

const (
	// The shortest that grpc-go allows.
	keepaliveTime    = 10 * time.Second
	keepaliveTimeout = 2 * time.Second
	callTimeout      = 2 * time.Second
	pause            = time.Second
	leaseSeconds     = 30
)

// The fields are those of GoEvent in campaigns/impairments/clients/etcd-go.ts.
type event struct {
	Call string `json:"call"`
	AtMs int64  `json:"atMs"`
}

func main() {
	endpoints := os.Args[1:]
	client := connect(endpoints[:1])
	ctx := context.Background()
	go watch(ctx, client, "Watch")
	go watch(clientv3.WithRequireLeader(ctx), client, "Watch with hasleader")
	go keepAlive(ctx, client)
	go lock(ctx, client)
	go repeat("Put", endpoints, func(ctx context.Context, client *clientv3.Client) error {
		_, err := client.Put(ctx, "go/key", "value")
		return err
	})
	go repeat("Get", endpoints, func(ctx context.Context, client *clientv3.Client) error {
		_, err := client.Get(ctx, "go/key")
		return err
	})
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		client.SetEndpoints(endpoints...)
	}
}

func watch(ctx context.Context, client *clientv3.Client, name string) {
	for next := int64(0); ; time.Sleep(pause) {
		for response := range client.Watch(ctx, "tick", clientv3.WithRev(next)) {
			for _, change := range response.Events {
				next = change.Kv.ModRevision + 1
				report(name, time.UnixMilli(must(strconv.ParseInt(string(change.Kv.Value), 10, 64))))
			}
		}
		// Only a caller that requires a leader expects its watch to end.
		if ctx == context.Background() {
			return
		}
	}
}

// keepAlive reports when the next renewal is due.
func keepAlive(ctx context.Context, client *clientv3.Client) {
	lease := must(client.Grant(ctx, leaseSeconds))
	for range must(client.KeepAlive(ctx, lease.ID)) {
		report("KeepAlive", time.Now().Add(leaseSeconds*time.Second/3))
	}
	report("lease lost", time.Now())
}

func lock(ctx context.Context, client *clientv3.Client) {
	mutex := concurrency.NewMutex(must(concurrency.NewSession(client)), "go/lock")
	for mutex.Lock(ctx) != nil {
		time.Sleep(pause)
	}
	report("Lock", time.Now())
}

// repeat reports each series of successful calls that was long enough to try every node. It has its own client, because
// other calls would take turns in the round robin.
func repeat(name string, endpoints []string, call func(context.Context, *clientv3.Client) error) {
	client := connect(endpoints)
	for ; ; time.Sleep(pause) {
		var err error
		for i := 0; i < len(endpoints) && err == nil; i++ {
			ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
			err = call(ctx, client)
			cancel()
		}
		if err == nil {
			report(name, time.Now())
		}
	}
}

func connect(endpoints []string) *clientv3.Client {
	config := clientv3.Config{
		Endpoints:            endpoints,
		DialKeepAliveTime:    keepaliveTime,
		DialKeepAliveTimeout: keepaliveTimeout,
		Logger:               zap.NewNop(),
	}
	return must(clientv3.New(config))
}

func report(call string, at time.Time) {
	fmt.Println(string(must(json.Marshal(event{call, at.UnixMilli()}))))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}
