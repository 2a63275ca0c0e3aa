// Package client is the Go client for Trivet.
//
//	c, err := client.Open(ctx, client.Config{Endpoints: []string{"http://127.0.0.1:7071"}})
//	…
//	defer c.Close()
//	_, err = c.Put(ctx, "greeting", []byte("hello"))
//	item, err := c.Get(ctx, "greeting")
//
// A [Client] is safe for concurrent use. Create one and share it throughout the program.
//
// # Keys and values
//
// A key is a string of 1 to 4,096 arbitrary bytes. A value is a byte slice, by default of at most 1 MiB. The
// client does not retain the values passed to or returned from a call. The exception is [Client.Watch], whose
// data may be shared with other watches and must not be modified.
//
// # Which call to use
//
//   - Read, write or delete bytes: [Client.Get], [Client.Put], [Client.Delete].
//   - Read a range of keys: [Client.List].
//   - Select documents by their fields: [Where], in a list, a count or a query.
//   - Store Go values as documents: [JSON], which returns a [View] of a prefix.
//   - Read many documents by key: [View.GetMany].
//   - Set some fields of a document: [View.Patch].
//   - Read, modify and write one document: [View.Update].
//   - Change several keys and queues atomically: [Client.Update].
//   - Create a key, or check that one exists, without a conflict: [Tx.Insert], [Tx.Require].
//   - Apply a retried request once: [UpdateOnce].
//   - Change or delete many documents: [View.PatchAll], [View.DeleteAll].
//   - Change a counter: [Client.Increment].
//   - Index a field: [Client.CreateIndex].
//   - Search an index: [View.Query].
//   - Show a numbered page and a total: [View.QueryPage], with Query.Offset and Query.Count.
//   - Expire a key after a period: [WithTTL], which [Client.Touch] restarts. A heartbeat also needs [TTLPauses].
//   - Expire a key at a given time: [WithExpiresAt].
//   - Add a job: [Queue.Enqueue].
//   - Process jobs: [Queue.Work].
//   - Add a job once per period, from any number of processes: [Queue.Every].
//   - Follow changes: [Client.Watch].
//   - Serve reads from memory: [Client.Cache].
//   - Exclude other processes: [Client.Lock].
//   - Elect a leader: [Client.Election].
//   - Assign partitions to instances: [Client.Pool].
//
// # Batching
//
// Concurrent calls are combined into batch requests, separately for reads and writes. A call is sent
// immediately unless a batch of two or more calls is in flight, in which case it joins the next batch. An
// additional batch is sent if many calls are waiting (64 reads, 8 lists or 96 writes) or if a read batch is
// overdue. Each call keeps its own context, options, result and error. A get or a read-only transaction whose
// result exceeds 64 KiB is sent again apart from smaller reads, so that it does not delay them. Once 65,536 calls
// or 64 MiB are queued, further calls fail with [ErrOverloaded].
//
// Get, Put, Delete, DeleteRange, Add, Increment, Touch, Patch, Count, Txn, queries, changes to queues and the first
// page of a List are batched, unless they use an idempotency key or AtRevision, or put a value larger than a
// megabyte. Lists and counts with [Where] are not batched either.
//
// # Retries
//
// The client discovers the cluster's members, sends writes to the leader and spreads reads over the members
// with the lowest latency. If a member fails or times out, the call moves to the next one, with randomized
// backoff between rounds. It retries until its context is done, or for Config.Timeout if the context has no
// deadline. A request is retried only when that is safe:
//
//   - Reads, and renewals of leases and locks, are retried after any failure unless the request is invalid.
//   - Writes to keys and queues, LeaseGrant, LeaseRevoke, Compact, AdvanceRevision and changes to API tokens
//     carry a sequence number in a session, which the client opens on its first such write. The cluster applies
//     each number once and returns the cached result for duplicates, so a failover or a lost response only
//     delays the write. Some other calls, such as Lock and Pool.Join, generate an idempotency key instead.
//   - Writes with [WithIdempotencyKey] are deduplicated in the same way, even across processes.
//   - Other writes are retried only if they are harmless to repeat, like membership changes, or are known not
//     to have been applied, because nothing was sent or a member rejected them with the outcome not_applied.
//     This covers snapshot restores, and the writes that normally use a session if sessions are disabled or
//     unavailable.
//
// An attempt ends when no bytes have moved for a second. If another member or connection may do better, the
// first attempt gets ten times the usual latency instead, but at least 200 ms. Retries use another connection,
// and later calls avoid a member that has failed or is repeatedly slow. For watches and lock requests, which
// may legitimately wait, the client checks the member's health and moves the request to a healthy member if
// necessary.
//
// # Unknown outcomes
//
// A call returns as soon as its context is done. If it has not been sent by then, it never will be. If a write
// was sent but has no response, the error matches [ErrUnknown]: the write may have been applied or may still be
// applied. [Client.Resolve] determines the final outcome for as long as the session exists. Any other error
// guarantees that the write was not applied.
//
// Calls that give something up are the exception: [Lock.Unlock], [Leadership.Resign], [Client.LeaseRevoke],
// [Job.Release], [PoolMember.Leave], [Pool.Unfollow] and, within [Queue.Work], [Job.Done] try for at least 1.5
// seconds, even if their context is done. If one of them runs out of time, those of the next 1.5 seconds end with
// their context, so that a shutdown waits only once.
//
// A session expires after a minute without contact, and when the cluster is restored from a snapshot. Writes in
// flight then fail with [ErrSessionExpired], which matches ErrUnknown and cannot be resolved. So can the first
// writes after a restore, since the client cannot tell whether they preceded it. Unsent and later writes use a
// new session. The client renews its session while a write is in flight or unresolved, and closes it after 30
// seconds without writes, or after a second if it has had a large response.
//
// If the cluster is recovered after a loss of quorum (trivet recover), the client moves to the recovered
// cluster. Watches and caches restart as they do after a restore.
//
// # Consistency
//
// Reads are linearizable by default on every member: they observe all writes that were acknowledged before they
// began. [MaxStaleness], [MinRevision] and [Stale] relax this, but still observe everything that the same
// client has read or written. [AnyState] gives no guarantee, and [AtRevision] reads a past state.
//
// A [Cache] serves reads from memory with the guarantees of MaxStaleness, and contacts the cluster when it
// cannot meet them.
//
// # Zones
//
// The client finds the nearest member by timing its reads. That member serves a read with MaxStaleness without
// the leader, unless it cannot prove that its data is recent enough, or has not yet applied a revision that the
// client has seen.
//
// While the nearest member is busy or down, reads go to other zones, and they can take a minute to move back. To
// measure the other zones, the client occasionally sends a read there. If that member hangs, the read is delayed
// by up to a second.
//
// # Leases, locks and watches
//
// [Client.KeepAlive] and [Client.Lock] renew leases and locks in the background until they are released or
// lost, or the client is closed. The holder detects a possible loss on its own monotonic clock, before the
// cluster can grant the lock to anyone else. A clock cannot protect a process that is suspended, so protect its
// writes with [Lock.Guard].
//
// Watches and snapshot transfers are limited only by their context. Their documentation describes how they
// handle member failures.
//
// # TLS and authentication
//
// A secured cluster requires HTTPS (Config.TLS) and an API token (Config.Token or Config.TokenFile). If a
// member rejects plain HTTP, the client permanently switches to HTTPS for that member. A token in TokenFile can
// be rotated while the client is running. If the token is revoked without a replacement, watches end with
// [ErrUnauthenticated], and cache reads return that error until a new token is available.
//
// Leases, sessions and idempotency keys belong to the name of the token that created them. If a new token has a
// different name, the client opens a new session. A write whose response is lost during that change fails with
// ErrUnknown if the old token is no longer valid.
package client

// Each feature of the API is in the files named after it. A call then passes through:
//
//	call.go                  the state shared by its caller and its sender
//	batcher.go, senders.go   the queue, and the goroutines that drain it
//	batch.go                 the shared request; encode.go and results.go have its protobuf
//	session.go, resolve.go   deduplication of writes, and unknown outcomes
//	retry.go, attempt.go     the retry policy, and one request to one member
//	internal/failover        the choice of member, informed by discover.go and health.go
//	internal/h1, stream.go   connections for requests and for watches
//	timeline.go              the check that a response comes from the right cluster
