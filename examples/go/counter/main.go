// Adds 1 to a counter for each line of input, exactly once, and prints the sum.
package main

import (
	"bufio"
	"fmt"
	"os"

	balsa "example.com/app/balsa/v1"
	"example.com/app/cluster"
)

func main() {
	channel := cluster.Connect()
	defer channel.Close()
	kv := balsa.NewKvClient(channel)
	session := cluster.Call(kv.OpenSession, &balsa.OpenSessionRequest{}).Session
	lines := bufio.NewScanner(os.Stdin)
	for sequence := uint64(1); lines.Scan(); sequence++ {
		// Every attempt has the same header, by which the cluster recognizes a duplicate.
		header := &balsa.RequestHeader{Session: session, Sequence: sequence, FirstUnacked: sequence}
		request := &balsa.IncrementRequest{Key: []byte("examples/counter"), Amount: new(int64(1)), Header: header}
		fmt.Println(cluster.Call(kv.Increment, request).GetCounter())
	}
	cluster.Call(kv.CloseSession, &balsa.CloseSessionRequest{Session: session})
}
