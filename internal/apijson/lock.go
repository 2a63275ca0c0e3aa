package apijson

// Acquire is the body of POST /v1/locks/{name}.
type Acquire struct {
	TTL       *Duration `json:"ttl"`
	Wait      *Duration `json:"wait"`
	Owner     string    `json:"owner,omitzero"`
	Continues *string   `json:"continues,omitzero"`
}

// LockRenewal is the body of PUT /v1/locks/{name}.
type LockRenewal struct {
	Token *uint64 `json:"token"`
}

// Named has the name of a lock or a queue.
type Named struct {
	Name   *string `json:"name,omitzero"`
	Name64 []byte  `json:"name64,omitzero"`
}

// NewNamed returns a Named with one of its fields set.
func NewNamed[T ~string | ~[]byte](name T) (n Named) {
	n.Name, n.Name64 = Split(name)
	return n
}

// Holder is the holder of a lock.
type Holder struct {
	Token     uint64    `json:"token"`
	Lease     uint64    `json:"lease"`
	Owner     *string   `json:"owner,omitzero"`
	TTL       Duration  `json:"ttl"`
	Remaining *Duration `json:"remaining,omitzero"`
}

// Waiter is a request that waits for a lock.
type Waiter struct {
	Token     uint64   `json:"token"`
	Owner     string   `json:"owner"`
	Remaining Duration `json:"remaining"`
}

// HeldLock is the response to an acquisition, without Remaining, and to a renewal, without Owner.
type HeldLock struct {
	Named
	Holder
}

// Lock is the response to GET /v1/locks/{name} or, without Queue, a lock in a list.
type Lock struct {
	Named
	Holder  *Holder      `json:"holder"` // null if the lock is free
	Queue   List[Waiter] `json:"queue,omitzero"`
	Waiting uint64       `json:"waiting"`
}

// Locks is the response to GET /v1/locks.
type Locks struct {
	Revision uint64     `json:"revision"`
	Locks    List[Lock] `json:"locks"`
	Next     string     `json:"next,omitzero"`
}
