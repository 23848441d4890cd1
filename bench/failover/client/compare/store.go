package main

import (
	"context"
	cryptorand "crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"slices"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	podPrefix        = "/pods/"
	scratchPrefix    = "/scratch/"
	podsPerNamespace = 100
	// Values are slices of this much text, so that neighbors rarely overlap and compress together.
	textBytes     = 16 << 20
	maxBatchBytes = 400_000
	maxBatchKeys  = 100
)

// A cluster and its data.
type store struct {
	settings
	clients          []*clientv3.Client // One per node.
	text             string
	hasAccessControl bool
}

func newStore(config settings) *store {
	s := &store{settings: config, text: newText(config.Random)}
	s.connect("", "")
	return s
}

// Unless it is random, the text compresses to about half, like JSON with IDs.
func newText(isRandom bool) string {
	var text []byte
	for len(text) < textBytes {
		text = fmt.Appendf(text, `"metadata.uid":"%016x",`, rand.Uint64())
	}
	if isRandom {
		must(cryptorand.Read(text))
	}
	return string(text)
}

func (s *store) connect(user, password string) {
	for _, client := range s.clients {
		client.Close()
	}
	s.clients = nil
	config := clientv3.Config{Username: user, Password: password, Logger: zap.NewNop()}
	if s.TLS != nil {
		authorities := x509.NewCertPool()
		authorities.AppendCertsFromPEM(must(os.ReadFile(s.TLS.CA)))
		certificate := must(tls.LoadX509KeyPair(s.TLS.Cert, s.TLS.Key))
		config.TLS = &tls.Config{RootCAs: authorities, Certificates: []tls.Certificate{certificate}}
	}
	for _, endpoint := range s.Endpoints {
		config.Endpoints = []string{endpoint}
		s.clients = append(s.clients, must(clientv3.New(config)))
	}
}

func (s *store) client(worker int) *clientv3.Client {
	return s.clients[worker%len(s.clients)]
}

func (s *store) value(size int) string {
	start := rand.N(len(s.text) - size)
	return s.text[start : start+size]
}

func namespace(number int) string {
	return fmt.Sprintf("%sns%06d/", podPrefix, number)
}

func pod(number int) string {
	return fmt.Sprintf("%spod%08d", namespace(number/podsPerNamespace), number)
}

func (s *store) fill() {
	batchKeys := max(1, min(maxBatchKeys, maxBatchBytes/s.ValueBytes))
	for batch := range slices.Chunk(rand.Perm(s.Keys), batchKeys) {
		var puts []clientv3.Op
		for _, number := range batch {
			puts = append(puts, clientv3.OpPut(pod(number), s.value(s.ValueBytes)))
		}
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		must(s.client(0).Txn(ctx).Then(puts...).Commit())
		cancel()
	}
}

// Removes the keys and history of earlier workloads.
func (s *store) clean() {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	// A revision can be compacted only once, so there must be a new one.
	must(s.client(0).Put(ctx, scratchPrefix, ""))
	deleted := must(s.client(0).Delete(ctx, scratchPrefix, clientv3.WithPrefix()))
	must(s.client(0).Compact(ctx, deleted.Header.Revision, clientv3.WithCompactPhysical()))
}

// Reconnects as a user with access to one prefix, because root would skip the permission checks.
func (s *store) enableAccessControl(ctx context.Context) {
	if s.hasAccessControl {
		return
	}
	admin, password := s.client(0), cryptorand.Text()
	for _, name := range []string{"root", "writer"} {
		must(admin.UserAdd(ctx, name, password))
		if _, err := admin.RoleAdd(ctx, name); !errors.Is(err, rpctypes.ErrRoleAlreadyExist) {
			check(err)
		}
		must(admin.UserGrantRole(ctx, name, name))
	}
	end := clientv3.GetPrefixRangeEnd(scratchPrefix)
	must(admin.RoleGrantPermission(ctx, "writer", scratchPrefix, end, clientv3.PermissionType(clientv3.PermReadWrite)))
	must(admin.AuthEnable(ctx))
	s.connect("writer", password)
	for _, client := range s.clients {
		if _, err := client.Get(ctx, pod(0)); !errors.Is(err, rpctypes.ErrPermissionDenied) {
			log.Fatalf("access control is not in effect: a forbidden read returned %v", err)
		}
	}
	s.hasAccessControl = true
}
