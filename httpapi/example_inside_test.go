package httpapi_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"os"
	"time"

	"trivet/client"
	"trivet/httpapi"
	"trivet/internal/testing/testports"
	"trivet/raftnode"
)

//lint:file-ignore SA4006 docs/embedding.md shows what is called, and leaves the errors to the reader

// The member that docs/embedding.md has inside a process. What stands there is cut from here; a test of the
// client compares the two.
func Example_inside() {
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(slog.DiscardHandler))
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	dir, err := os.MkdirTemp("", "trivet-example-")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	port, release, err := testports.Reserve()
	if err != nil {
		log.Fatal(err)
	}
	defer release()
	self := raftnode.Peer{ID: "n1", Addr: fmt.Sprint("127.0.0.1:", port)}
	peers := []raftnode.Peer{self}

	node, err := raftnode.Open(raftnode.Config{ID: self.ID, DataDir: dir, PeerAddr: self.Addr, InitialCluster: peers})
	api, err := httpapi.New(node, httpapi.Config{})
	c, err := client.Open(ctx, client.Config{Endpoints: []string{"http://n1"}, DisableDiscovery: true, Transport: api.Transport()})
	if err != nil {
		log.Fatal(err)
	}
	if _, err := c.Put(ctx, "greeting", []byte("hello")); err != nil {
		log.Fatal(err)
	}
	_, err = node.AwaitRead(ctx, raftnode.ReadOptions{Consistency: raftnode.Bounded, MaxStaleness: 200 * time.Millisecond})
	item, found, revision := node.Store().Get([]byte("greeting")) // a direct read, within the staleness bound
	fmt.Println(string(item.Value), found, revision, err)

	fmt.Println(c.Close(), api.Shutdown(ctx), node.Close(ctx))
	// Output:
	// hello true 2 <nil>
	// <nil> <nil> <nil>
}
