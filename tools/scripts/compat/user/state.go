package main

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"time"

	"trivet/client"
)

const long = time.Hour // what has this ttl is there for all of a comparison

// fill writes something of every kind that a cluster keeps. Each time that it is called adds to
// the history.
func fill(ctx context.Context, c *client.Client) {
	lease := must(c.LeaseGrant(ctx, long))
	for i := range 40 {
		must(c.Put(ctx, fmt.Sprintf("item/%02d", i), fmt.Appendf(nil, "value %d under %d", i, lease.ID)))
	}
	must(c.Put(ctx, "with/lease", []byte("a"), client.WithLease(lease.ID)))
	must(c.Put(ctx, "with/ttl", []byte("b"), client.WithTTL(long)))
	must(c.Put(ctx, "bytes/\xff\x00", []byte{0, 0xff, '\n'}))
	must(c.Put(ctx, "bytes/none", nil))
	must(c.Put(ctx, "bytes/many", make([]byte, 200<<10)))
	must(c.Delete(ctx, "item/07"))
	must(c.DeleteRange(ctx, client.Prefix("item/1")))
	must(c.Add(ctx, "count", 41))
	must(c.Txn().If(client.Exists("count")).Then(client.OpPut("txn/1", []byte("1")), client.OpPut("txn/2", []byte("2"))).Commit(ctx))
	once(ctx, c)
	// Whoever holds it is gone, and it is held until its ttl is over.
	if _, err := c.TryLock(ctx, "lock", client.WithTTL(long), client.WithOwner("somebody")); !errors.Is(err, client.ErrLocked) {
		check(err)
	}
	check(c.Close())
}

// once is done the first time, and remembered from then on.
func once(ctx context.Context, c *client.Client) client.PutResult {
	return must(c.Put(ctx, "once", []byte("done"), client.WithIdempotencyKey("compat/once")))
}

// comparableBytes returns the part of the quota usage that all versions compute alike.
var comparableBytes = func(ctx context.Context, c *client.Client, url string) uint64 {
	return must(c.Status(ctx, url)).Bytes
}

// lifetime returns what determines the end of a lease, in a form that does not change with time.
var lifetime = func(info client.LeaseInfo) any { return info.TTL }

// contents prints all that a cluster holds, but for what time changes.
func contents(ctx context.Context, c *client.Client, url string) {
	item := func(i client.Item) []any {
		return []any{i.Key, i.Value, crc32.ChecksumIEEE(i.Value), i.CreateRevision, i.ModRevision, i.Version, i.Lease}
	}
	for i, err := range c.List(ctx, client.All()) {
		check(err)
		say("item", item(i)...)
	}
	status := must(c.Status(ctx, url))
	say("revision", status.Revision, status.CompactRevision)
	say("status", status.Keys, comparableBytes(ctx, c, url))
	for l, err := range c.Leases(ctx) {
		check(err)
		info := must(c.LeaseInfo(ctx, l.ID))
		say("lease", info.ID, lifetime(info), info.KeyCount, info.Lock, info.Keys)
	}
	lock := must(c.GetLock(ctx, "lock"))
	if h := lock.Holder; h != nil {
		say("lock", lock.Name, h.Token, h.Lease, h.Owner, h.TTL, lock.Waiting)
	}
	repeated := once(ctx, c)
	say("once", repeated.Revision, repeated.Version, repeated.Created, repeated.Replayed)
	if status.CompactRevision < status.Revision {
		for frame, err := range c.Watch(ctx, client.All(), client.FromRevision(status.CompactRevision+1)) {
			check(err)
			for _, e := range frame.Events {
				say("history", append([]any{frame.Revision, e.Type, e.Expired}, item(e.Item)...)...)
			}
			if frame.Revision >= status.Revision {
				break
			}
		}
		for i, err := range c.List(ctx, client.Prefix("item/"), client.AtRevision(status.CompactRevision+20)) {
			check(err)
			say("past", item(i)...)
		}
	}
	check(c.Close())
}
