package main

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"time"

	"trivet/client"
	"trivet/httpapi"
	"trivet/raftnode"
	"trivet/store"
)

// useMember has a member with its API in this process, and calls it over HTTP.
func useMember(ctx context.Context) {
	dir := must(os.MkdirTemp("", "trivet-compat-"))
	defer os.RemoveAll(dir)
	quiet := slog.New(slog.DiscardHandler)
	peers, api := must(net.Listen("tcp", "127.0.0.1:0")), must(net.Listen("tcp", "127.0.0.1:0"))
	url := "http://" + api.Addr().String()
	node := must(raftnode.Open(raftnode.Config{
		ID: "n1", DataDir: dir, PeerListener: peers, AdvertiseAPI: url,
		InitialCluster: []raftnode.Peer{{ID: "n1", Addr: peers.Addr().String()}},
		Timing:         raftnode.TimingLAN, LogStore: raftnode.LogStoreWAL,
		History: time.Hour, HistoryRevisions: 1000, Quota: 1 << 30, Version: "compat", Logger: quiet,
	}))
	server := must(httpapi.New(node, httpapi.Config{MaxValueBytes: 64 << 10, Logger: quiet}))
	served := make(chan error, 1)
	go func() { served <- server.Serve(api) }()

	c := must(client.Open(ctx, client.Config{
		Endpoints: []string{url}, Timeout: 30 * time.Second, MaxConnsPerNode: 4, MaxResponseBytes: 1 << 20, Logger: quiet,
	}))
	useKeys(ctx, c)
	usePromises(ctx, c)
	useFollowers(ctx, c)
	_, err := c.Put(ctx, "large", make([]byte, 65<<10))
	var e *client.Error
	say("too large", errors.Is(err, client.ErrTooLarge), errors.As(err, &e) && e.Limit == 64<<10, errors.Is(err, client.ErrUnknown))

	_ = must(node.AwaitRead(ctx, raftnode.ReadOptions{Consistency: raftnode.Linearizable}))
	item, found, _ := node.Store().Get([]byte("a"))
	say("read in the process", item.Value, found, node.ID(), node.Status().Role)
	var file bytes.Buffer
	check(c.SnapshotSave(ctx, &file, nil))
	info := must(store.VerifySnapshot(bytes.NewReader(file.Bytes())))
	restored := must(c.SnapshotRestore(ctx, bytes.NewReader(file.Bytes()), nil))
	say("restored", restored.Keys == info.Keys, restored.Keys, string(must(c.Get(ctx, "a")).Value))
	cluster := must(c.Cluster(ctx))
	say("cluster", cluster.Leader, len(cluster.Members), cluster.Members[0].Role, cluster.Members[0].Version)

	check(c.Close())
	check(server.Shutdown(ctx))
	check(<-served)
	_ = node.Close(ctx) // it says that nobody takes over
}

// useKeys reads and writes keys, in each way that there is.
func useKeys(ctx context.Context, c *client.Client) {
	first := must(c.Put(ctx, "a", []byte("1"), client.IfAbsent()))
	_, err := c.Put(ctx, "a", []byte("2"), client.IfAbsent())
	say("there already", errors.Is(err, client.ErrConflict))
	second := must(c.Put(ctx, "a", []byte("2"), client.IfRevision(first.Revision), client.WithPrev()))
	say("replaced", second.Version, second.Created, second.Prev.Value)
	must(c.Put(ctx, "b", []byte("3")))
	say("then and now", must(c.Get(ctx, "a", client.AtRevision(first.Revision))).Value, must(c.Get(ctx, "a", client.MaxStaleness(time.Second))).Value)
	_, err = c.Get(ctx, "nothing", client.MinRevision(second.Revision))
	say("not there", errors.Is(err, client.ErrNotFound))
	for item, err := range c.List(ctx, client.Between("a", "c"), client.Reverse(), client.Limit(5), client.KeysOnly()) {
		check(err)
		say("listed", item.Key, item.Value, item.Version)
	}
	say("sum", must(c.Add(ctx, "sum", 5)), must(c.Add(ctx, "sum", -7, client.WithIdempotencyKey("minus"))), must(c.Add(ctx, "sum", -7, client.WithIdempotencyKey("minus"))))
	txn := must(c.Txn().If(client.VersionOf("a").Equal(2), client.Absent("c")).
		Then(client.OpPut("c", []byte("4")), client.OpAdd("sum", 1), client.OpGet("a"), client.OpCount(client.All())).
		Else(client.OpRange(client.Prefix("a"))).Commit(ctx))
	say("txn", txn.Succeeded, txn.Results[0].Put.Created, txn.Results[1].Add.Value, txn.Results[2].Get.Item.Value, txn.Results[3].Range.Count)
	must(c.Update(ctx, func(tx *client.Tx) error {
		item, err := tx.Get("b")
		if err != nil {
			return err
		}
		return tx.Put("b", append(item.Value, '!'))
	}))
	say("updated", must(c.Get(ctx, "b")).Value)

	type cart struct {
		Apples int `json:"apples"`
	}
	carts := client.JSON[cart](c, "carts/")
	must(carts.Put(ctx, "ann", cart{Apples: 2}))
	say("document", must(carts.Update(ctx, "ann", func(v *cart, exists bool) error { v.Apples++; return nil })), must(carts.Get(ctx, "ann")).Key)
	say("deleted", must(c.Delete(ctx, "c", client.IfExists())).Deleted, must(c.DeleteRange(ctx, client.Prefix("carts/"))).Deleted, must(c.Count(ctx, client.All())))
}

// usePromises uses leases, locks, guards and elections.
func usePromises(ctx context.Context, c *client.Client) {
	lease := must(c.LeaseGrant(ctx, 5*time.Second))
	kept := must(c.KeepAlive(ctx, lease.ID))
	must(c.Put(ctx, "instance", []byte("here"), client.WithLease(lease.ID)))
	say("lease", kept.Err(), kept.Lease().TTL, must(c.LeaseInfo(ctx, lease.ID)).Keys)
	say("revoked", must(c.LeaseRevoke(ctx, lease.ID)).Deleted)
	<-kept.Done()
	say("kept no more", errors.Is(kept.Err(), client.ErrLeaseLost))

	lock := must(c.Lock(ctx, "nightly", client.WithTTL(time.Minute), client.WithOwner("ann"), client.WithWait(time.Second)))
	_, err := c.TryLock(ctx, "nightly")
	var e *client.Error
	say("locked", errors.Is(err, client.ErrLocked), errors.As(err, &e) && e.Holder.Owner == "ann", must(c.GetLock(ctx, "nightly")).Holder.Owner)
	must(c.Put(ctx, "guarded", nil, lock.Guard()))
	check(lock.Unlock(ctx))
	_, err = c.Put(ctx, "guarded", nil, client.WithGuard("nightly", lock.Token()))
	say("too late", errors.Is(err, client.ErrGuardFailed))

	election := c.Election("leader")
	leadership := must(election.Campaign(ctx, []byte("ann")))
	check(leadership.Proclaim(ctx, []byte("still ann")))
	say("elected", must(election.Leader(ctx)).Value)
	check(leadership.Resign(ctx))
}

// useFollowers uses what follows the cluster: watches and caches.
func useFollowers(ctx context.Context, c *client.Client) {
	cache := must(c.Cache(ctx, client.Prefix("watched/"), client.WithMaxAge(time.Second)))
	defer cache.Close()
	must(c.Put(ctx, "watched/1", []byte("x")))
	say("cached", must(cache.Get(ctx, "watched/1")).Value)
	for frame, err := range c.Watch(ctx, client.Prefix("watched/"), client.Initial(), client.WithPrev()) {
		check(err)
		for _, item := range frame.Items {
			say("at first", item.Key, item.Value)
		}
		if frame.Kind == client.FrameSynced {
			must(c.Delete(ctx, "watched/1"))
		}
		for _, e := range frame.Events {
			say("then", e.Type, e.Item.Key, e.Prev.Value)
			return
		}
	}
}
