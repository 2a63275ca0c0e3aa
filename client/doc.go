// Package client is the Go client of Trivet.
//
//	c, err := client.Open(ctx, client.Config{Endpoints: []string{"http://127.0.0.1:7071"}})
//	…
//	defer c.Close()
//	_, err = c.Put(ctx, "greeting", []byte("hello"))
//	item, err := c.Get(ctx, "greeting")
//
// One Client serves a whole program: its methods may be called by any number of goroutines, and
// share its connections.
//
// # Keys and values
//
// A key is a string of 1 to 4,096 bytes, which need not be UTF-8. A value is a []byte of at most 1
// MiB by default. The client keeps no reference to a value that you pass to a call once the call
// has returned, nor to one that it returns. The exception is what a Watch yields: other watches may
// get the same bytes, so do not change them.
//
// # Batches
//
// Calls made at the same time share requests (POST /v1/batch): writes with writes, and reads with
// reads. A call goes out at once, unless a request of its kind with two or more calls is in flight.
// Then it waits for the answer to that one, and goes in the next request, with all calls that came
// meanwhile. So a busy program pays for one request for dozens of calls. If many reads wait (64, or
// eight lists), another node gets a request meanwhile, and 96 writes make a second request too; and reads do not wait for a request that is
// late. Each call keeps its own result, error, condition, guards and context. The queue is limited:
// if 65,536 calls or 64 MiB are waiting, the next call fails at once with ErrOverloaded.
//
// Get, Put, Delete, DeleteRange, Add, Count, Txn and the first part of a List go in batches. Calls
// with an idempotency key, values of more than a megabyte, reads with AtRevision, and all other
// calls go in requests of their own.
//
// # What a call does about failures
//
// The client learns the members and the leader from the cluster. It sends writes to the leader (any
// other node would pass them on), and spreads reads over the nodes that answer fastest. If a node
// fails, or does not answer in time while there are others, the call goes to the next node. Between
// rounds over all nodes it makes growing, random pauses. It goes on until its context ends, or
// until Config.Timeout is over if the context has no deadline. That is safe, because the client
// repeats a request only if a repeat does no harm:
//
//   - A read changes nothing. It is tried again after any failure, unless the request itself is
//     wrong (a malformed range).
//   - A write is identified by a number in a session. The client opens the session with its first
//     write, and the cluster remembers the answers. However often the write arrives, and at
//     whatever node, it is applied once, and gets the same answer each time. So a failover, a lost
//     answer or a node that hangs only delays it. Put, Delete, DeleteRange, Add, Txn, Update,
//     LeaseGrant, LeaseRevoke and Compact are such writes.
//   - A write with an idempotency key (WithIdempotencyKey) is repeated in the same way. With the
//     same key, another process may repeat it too.
//   - Renewals of leases and locks do no harm twice, and are repeated like reads.
//   - Any other write is repeated only if the last attempt was certainly not applied and never will
//     be: no connection was made, no byte was sent, or a node said so (outcome not_applied: no
//     leader, draining, overloaded). That is so for the restore of a snapshot, and for every write
//     if Config.DisableSessions is set or the cluster could give no session.
//
// Some requests wait for something, such as a lock. Meanwhile the client asks their node whether it
// still serves. If it does not and another node does, the request moves there. So does a watch
// whose node is cut off from the others.
//
// A node has a second to answer. For a read it has twenty times as long as it usually takes, but at
// least 250 ms. Calls with less time than that fail if their node hangs. Once their waits add up
// to that time, later calls go to another node.
//
// When a call's context ends, the call returns. If it was not sent yet, it certainly never will be.
// If a write was sent and has no answer yet, the error matches ErrUnknown: the write may have been
// applied, or may yet be. Resolve finds out what became of it, at any later time while the session
// lasts. Its answer stays true: a write that Resolve calls unapplied will never be applied.
//
// So errors.Is(err, ErrUnknown) holds exactly if the write may have been applied, or may yet be.
// Any other error of a write proves that it was not applied.
//
// The cluster forgets a session that it has not heard from for a minute, for example because the
// process was suspended, and all sessions when a snapshot replaces its state. A write that was in
// flight then fails with ErrSessionExpired, which matches ErrUnknown for good. Later writes get a
// new session, and so does a write of which no byte was sent in all that time. The client keeps a
// session alive while a write in flight or of unknown outcome needs it, and closes it after half a
// minute without writes.
//
// If the cluster is recovered from what is left of it (trivet recover), the client moves to the
// recovered one. Watches and caches begin again, as after a restore.
//
// net/http repeats some requests without telling its caller. Here these are only reads, or requests
// of which no byte was sent.
//
// # Freshness
//
// Reads are linearizable by default, on every node: they see every write that was acknowledged
// anywhere before they began. A call may ask for less: MaxStaleness, MinRevision, Stale. Even such
// reads are never behind what this Client has seen or written before, whichever node answers: the
// client remembers the highest revision of all answers, and the node waits until it has that. Only
// AnyState does without. AtRevision reads the past.
//
// A Cache answers reads of a range from memory. It promises the same as MaxStaleness, and asks the
// cluster if it cannot keep that promise.
//
// # Leases, locks and watches
//
// Leases (LeaseGrant, KeepAlive) and locks (Lock) are kept alive by goroutines of the Client, until
// they are given back or lost, or until the Client is closed. Their holder learns of a loss even
// without the cluster, from the monotonic clock of its own machine. It counts the ttl from when the
// last successful renewal was sent, and stops a margin before its end, when the cluster cannot have
// given the lock to another holder yet. No clock helps if the process itself stood still; for that,
// add a guard to the write (Lock.Guard).
//
// A Watch and a snapshot last as long as their context; their own documentation says what happens
// if their node fails. The first watch of a Client has its own connection. The others share one to
// each node (HTTP/2), and those of the same keys share a stream.
//
// # TLS and tokens
//
// A closed cluster speaks HTTPS (Config.TLS) and asks for an API token (Config.TokenFile or Token). If
// a node refuses plain HTTP, the client asks it over HTTPS from then on, and never goes back. The token
// can be replaced while the client is in use: see Config.TokenFile. A watch ends with ErrUnauthenticated
// if its token is revoked and there is no other one. The reads of a cache fail with that too, until there
// is another token.
//
// Leases, sessions and idempotency keys belong to the name of the token that made them. If the next
// token has another name, the client opens a new session. A write that was in flight then, and whose
// answer was lost, fails with ErrUnknown if the old token is not valid any more.
//
// # Reading order
//
// What callers use:
//
//   - config.go and client.go: a Client's life.
//   - kv.go, list.go, txn.go, update.go (with updateturns.go), lease.go, lockinfo.go, snapshot.go,
//     compact.go, cluster.go, membership.go, token.go: the calls. typed.go: values of a Go type.
//   - idempotent.go (with idempotentjson.go): writes with an idempotency key, and why they go in
//     requests of their own.
//   - options.go, freshness.go, keyrange.go, compare.go, op.go (with oprange.go), promise.go (guards,
//     idempotency keys and limits): what calls are given. errors.go: how they fail.
//   - keepalive.go, lock.go, acquire.go (with undo.go), election.go: leases, locks and elections.
//   - watch.go, watchrun.go (one node after the other), watchshare.go (watches of the same keys),
//     watchframes.go.
//   - cache.go, cachesync.go (how fresh it is), cacheindex.go.
//   - pool.go (with poolrequest.go), poolmember.go, poolownership.go, poolroute.go (with
//     poolforward.go and poolroutebody.go), poolview.go, poolleave.go: pools of instances.
//
// The way of a call to a node and back:
//
//   - call.go: what its caller and its sender may do with it.
//   - batcher.go: where it waits for a batch. senders.go: the goroutines that send batches.
//     inline.go: when its caller sends it instead. returning.go: how the next batch waits for the
//     callers of the last. writepause.go: when writes wait for callers that are reading.
//     timeouts.go: the end of Config.Timeout.
//   - batch.go: the request that calls share. encode.go, encodetxn.go, txnmessages.go, results.go: its protobuf.
//     batchcontext.go: when it ends. batchexchange.go: its short way to a node.
//   - credentials.go, tokenfile.go: the token that requests show.
//   - session.go, sessions.go: what identifies a write. resolve.go: what became of one.
//   - retry.go: what is tried again, and where. attempt.go: one request to one node.
//   - internal/h1: the connections, and whether a byte was sent. streams.go: the connections of
//     watches. alarm.go: one timer for all deadlines.
//   - stream.go, upload.go: bodies that are not held in memory. protoin.go, page.go: protobuf of
//     lists and watches. json.go, path.go: JSON documents and URLs.
//
// Which node to ask:
//
//   - members.go, discover.go: the nodes, and which one leads. nearest.go: which one gets a read.
//   - health.go: whether a node still serves. timeline.go: which cluster the client belongs to.
package client
