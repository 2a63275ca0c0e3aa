# The intended differences between the clients. Every other difference that a rule finds is a bug.

go-types:
  clients: [go]
  reason: >-
    Go's types exclude null, NaN, fractions where an integer is needed, a guard that is a text, and unknown options, so
    such a call does not compile. Its zero values are covered by rules of their own.
go-zero-limit:
  clients: [go]
  reason: >-
    A Query is a struct, in which a Limit of 0 cannot be told from none. The option Limit(0) of a listing is refused,
    because a reader of Go would take it for no limit.
go-not-found:
  clients: [go]
  reason: >-
    Go reports a missing index with a code of its own, because errors.Is needs a sentinel for it. It also
    reports a missing key as ErrNotFound, which its driver turns into null.
go-context:
  clients: [go]
  reason: >-
    A call that ends with its context has the code timeout or canceled, and wraps the context's error, as Go programs
    expect. A timeout still matches ErrUnavailable.
go-index-failed:
  clients: [go]
  reason: Go tells a failed build from a running one by the code index_failed, which also matches ErrIndexNotReady.
go-unlock:
  clients: [go]
  reason: >-
    Unlock is usually deferred, so it returns the cluster's guard_failed each time. The other clients raise lock_lost,
    which a block can tell from the guard_failed of its own writes, and raise it only once.
go-remaining:
  clients: [go]
  reason: An Item has its Lease instead of the remaining time, which LeaseInfo returns.
go-list-revision:
  clients: [go]
  reason: >-
    Go reads all pages of a listing at the revision of the first, unless it has the option After. The other clients read
    each page at the current revision, unless the listing names one, so that a slow loop never fails with compacted.
go-revision-of-a-retry:
  clients: [go]
  reason: >-
    Go names the revision once for all attempts of a bounded read. If one of them finds a successor cluster with a lower
    revision, that read times out, and the next succeeds. A recovery raises the revision, so this needs a wrong clock.
go-bounded-listing-in-a-transaction:
  clients: [go]
  reason: Tx.List shares the type of its options with Client.List, and accepts MaxStaleness. The commit still checks each page.
go-last-option:
  clients: [go]
  reason: Go's options are ordered, so the last one that sets an expiry wins. Named arguments have no order.
go-empty-key:
  clients: [go]
  reason: >-
    An option that is present must be valid. The other clients have no way to omit an argument conditionally, so they
    take an empty idempotency key for none.
go-short-times:
  clients: [go]
  reason: >-
    A time.Duration has a unit, so Go raises a short TTL or visibility timeout to a second. In the other clients, such a
    number is more likely to have the wrong unit. A JobTimeout of 0 is Go's way to write infinity.
retries-until-the-timeout:
  clients: [typescript, python, python-async]
  reason: >-
    Go gives up at once if a member's Retry-After exceeds the time that is left. The other clients pause for half of
    that time instead, so that a call with a short timeout survives a brief overload. Their last attempt can be in
    flight at the timeout, and its outcome is then unknown.
python-cancellation:
  clients: [python, python-async]
  reason: >-
    A blocking call cannot be canceled. A canceled task raises asyncio.CancelledError, which must not be replaced and
    has no outcome.
python-defaults:
  clients: [python, python-async]
  reason: >-
    The signatures of lock and work show their defaults, which are numbers, so None is not among their values. Its
    refusal names the argument.
no-undefined:
  clients: [go, python, python-async]
  reason: Only JavaScript has a value that stands for an omitted argument.
go-requests-in-flight:
  clients: [go]
  reason: >-
    Go keeps two large batches of reads in flight for each member, and batches every get. The other clients keep 32
    small requests in flight, because their single thread must prepare one while the member serves another.
go-outside-writes:
  clients: [go]
  reason: >-
    Go has no state that follows a function into what it calls, and concurrent callers may share a context. So Update
    cannot tell a write that its function makes through the client from a concurrent one, and retries after both.
go-no-ttl-in-updates:
  clients: [go]
  reason: >-
    WithTTL is not an option of View.Update, so that call does not compile. A function that creates an expiring key puts
    it through its Tx.
go-updates:
  clients: [go]
  reason: >-
    View.Update changes one document in place, and its function gets no Tx. For anything more, Go has only transactions,
    so it has no counterpart of update_many or update_once.
go-request:
  clients: [go]
  reason: >-
    Go's operations are typed values, not the API's JSON. Its DoJSON is for tools that pass documents through, so it takes
    no headers or guards, and checks no fields.
go-close:
  clients: [go]
  reason: >-
    Close cancels the calls in flight, because a Go program waits for its calls before it closes their client. The other
    clients let pending writes finish, because a promise or a task may have been left running.
blocking-functions:
  clients: [go, python]
  reason: Nothing can interrupt a goroutine or a thread, so a transaction that has timed out ends when its function returns.
