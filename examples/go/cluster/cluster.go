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
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
	"google.golang.org/grpc/status"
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
	// Only pings move a waiting call or a watch away from a silent node. grpc-go allows no shorter interval.
	pings := keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 1500 * time.Millisecond, PermitWithoutStream: true}
	return Must(grpc.NewClient("balsa:///cluster",
		grpc.WithResolvers(nodes),
		grpc.WithTransportCredentials(credentials.NewTLS(tlsConfig())),
		grpc.WithPerRPCCredentials(bearer(env("BALSA_TOKEN"))),
		grpc.WithDefaultServiceConfig(string(Must(os.ReadFile("../service-config.json")))),
		grpc.WithKeepaliveParams(pings),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: reconnect, MinConnectTimeout: 20 * time.Second}),
	))
}

// Method is a unary method of a stub.
type Method[In, Out any] func(context.Context, In, ...grpc.CallOption) (Out, error)

// Call is like Retry with a timeout of a minute, and exits if the call fails.
func Call[In, Out any](method Method[In, Out], request In) Out {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	return Must(Retry(ctx, method, request))
}

// Retry makes a call that is safe to repeat. Attempt N gets N seconds, so a silent node cannot use up the timeout.
func Retry[In, Out any](ctx context.Context, method Method[In, Out], request In) (Out, error) {
	for timeout := time.Second; ; timeout += time.Second {
		attempt, cancel := context.WithTimeout(ctx, timeout)
		response, err := method(attempt, request)
		cancel()
		isTransient := status.Code(err) == codes.DeadlineExceeded || status.Code(err) == codes.Unavailable
		if !isTransient || ctx.Err() != nil {
			return response, err
		}
	}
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
