package httpapi_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"time"

	"trivet/client"
	"trivet/httpapi"
	"trivet/raftnode"
)

// This example embeds a cluster of three members in one process, as a test would. Each member serves the whole
// API, here without a port.
func Example() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	dir, err := os.MkdirTemp("", "trivet-example-")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)

	// All initial members get the same list of peers.
	var peers []raftnode.Peer
	var listeners []net.Listener
	for _, id := range []string{"n1", "n2", "n3"} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			log.Fatal(err)
		}
		listeners = append(listeners, l)
		peers = append(peers, raftnode.Peer{ID: id, Addr: l.Addr().String()})
	}
	quiet := slog.New(slog.DiscardHandler)
	var nodes []*raftnode.Node
	var servers []*httpapi.Server
	for i, p := range peers {
		node, err := raftnode.Open(raftnode.Config{
			ID:             p.ID,
			DataDir:        filepath.Join(dir, p.ID),
			PeerListener:   listeners[i],
			InitialCluster: peers,
			Logger:         quiet,
		})
		if err != nil {
			log.Fatal(err)
		}
		server, err := httpapi.New(node, httpapi.Config{Logger: quiet})
		if err != nil {
			log.Fatal(err)
		}
		nodes, servers = append(nodes, node), append(servers, server)
	}

	// The Go client talks to a member in the same process, without a connection.
	c, err := client.Open(ctx, client.Config{
		Endpoints:        []string{"http://n1"},
		DisableDiscovery: true,
		Transport:        servers[0].Transport(),
	})
	if err != nil {
		log.Fatal(err)
	}
	put, err := c.Put(ctx, "greeting", []byte("hello"))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("written at revision", put.Revision)

	// Read another member's copy of the state directly, without any encoding. A linearizable read first
	// confirms with the leader that the copy is current; see ReadOptions for reads that need not.
	if _, err := nodes[2].AwaitRead(ctx, raftnode.ReadOptions{Consistency: raftnode.Linearizable}); err != nil {
		log.Fatal(err)
	}
	item, found, _ := nodes[2].Store().Get([]byte("greeting"))
	fmt.Printf("n3 has %q: %t\n", item.Value, found)

	// Stop the client first, then the API, whose requests the member still serves, and then the member, which
	// transfers leadership. Close waits for every goroutine and file.
	if err := c.Close(); err != nil {
		log.Fatal(err)
	}
	for i := range nodes {
		if err := servers[i].Shutdown(ctx); err != nil {
			log.Fatal(err)
		}
		// The error reports what was not graceful: here, the last members find no voter to transfer leadership
		// to. They are closed regardless.
		if err := nodes[i].Close(ctx); err != nil {
			quiet.Warn("not stopped gracefully", "error", err)
		}
	}
	// Output:
	// written at revision 2
	// n3 has "hello": true
}
