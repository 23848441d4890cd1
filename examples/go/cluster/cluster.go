// Package cluster connects to the Balsa cluster that the environment describes.
package cluster

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log"
	"os"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
)

// Connect returns a channel to all nodes, with TLS, a token and retries.
func Connect() *grpc.ClientConn {
	var addresses []resolver.Address
	for endpoint := range strings.SplitSeq(env("BALSA_ENDPOINTS"), ",") {
		address := strings.TrimPrefix(endpoint, "https://")
		addresses = append(addresses, resolver.Address{Addr: address, ServerName: address})
	}
	nodes := manual.NewBuilderWithScheme("balsa")
	nodes.InitialState(resolver.State{Addresses: addresses})
	reconnect := backoff.DefaultConfig
	reconnect.MaxDelay = time.Second
	return Must(grpc.NewClient("balsa:///cluster",
		grpc.WithResolvers(nodes),
		grpc.WithTransportCredentials(credentials.NewTLS(tlsConfig())),
		grpc.WithPerRPCCredentials(bearer(env("BALSA_TOKEN"))),
		grpc.WithDefaultServiceConfig(string(Must(os.ReadFile("../service-config.json")))),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second}),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: reconnect, MinConnectTimeout: 20 * time.Second}),
	))
}

// Call makes a unary call with a deadline, and exits if it fails despite gRPC's retries.
func Call[In, Out any](method func(context.Context, In, ...grpc.CallOption) (Out, error), request In) Out {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	return Must(method(ctx, request))
}

// Must exits if there is an error.
func Must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func tlsConfig() *tls.Config {
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	if !config.RootCAs.AppendCertsFromPEM(Must(os.ReadFile(env("BALSA_CLIENT_TLS_CA")))) {
		log.Fatal("the file in BALSA_CLIENT_TLS_CA has no PEM certificate")
	}
	if cert := os.Getenv("BALSA_CLIENT_TLS_CERT"); cert != "" {
		config.Certificates = []tls.Certificate{Must(tls.LoadX509KeyPair(cert, env("BALSA_CLIENT_TLS_KEY")))}
	}
	return config
}

func env(name string) string {
	value := os.Getenv(name)
	if value == "" {
		log.Fatalf("set %s", name)
	}
	return value
}

type bearer string

func (token bearer) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"authorization": "Bearer " + string(token)}, nil
}

func (bearer) RequireTransportSecurity() bool { return true }
