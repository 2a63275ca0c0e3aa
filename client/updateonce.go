package client

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"time"

	"trivet/internal/trivetpb"
)

// defaultOnceTTL equals the time for which the cluster retains an idempotency key.
const defaultOnceTTL = 10 * time.Minute

// Once identifies a request that [UpdateOnce] applies at most once.
type Once struct {
	// Prefix is where the records of requests are stored, such as "requests/". It is required, and the client
	// needs permission to write there.
	Prefix string
	// Key is the caller's idempotency key, usually its Idempotency-Key header. The record is stored at
	// Prefix+Key. If Key is empty, nothing is recorded, and every call takes effect.
	Key string
	// Request describes the request, for example by its user, method, URL and body. It must be the same in
	// every retry. Only its hash is stored.
	Request string
	// TTL is how long the record is kept, and so how long the request may be retried. It pauses during an
	// outage. The default is 10 minutes.
	TTL time.Duration
}

// UpdateOnce is like [Client.Update] for a request that may be retried, by any process. It commits a record with
// the result of f in the same transaction as the writes of f. While that record exists, a retry returns the
// recorded result without calling f or checking guards. A call with the same key and another Request fails with
// [ErrIdempotencyKeyReused].
//
// Unlike a write with [WithIdempotencyKey], f may read, and may write different values each time, such as
// timestamps. The call can be repeated after any error, including [ErrUnknown].
//
// The result is stored as JSON, and the first call also returns it as decoded from that. If f returns an error,
// nothing is written or recorded, so a retry may still succeed. To make a refusal final, return it as the result.
//
// The record counts as one key read and one key written.
func UpdateOnce[T any](ctx context.Context, c *Client, once Once, f func(tx *Tx) (T, error), opts ...WriteOption) (T, error) {
	if once.Prefix == "" {
		return *new(T), refusal("update", trivetpb.Code_BAD_REQUEST, `Once needs a Prefix for its records, such as "requests/"`)
	}
	hash := sha256.Sum256([]byte(once.Request))
	u := &onceUpdate[T]{
		view: View[T]{c: c}, key: once.Prefix + once.Key, request: hex.EncodeToString(hash[:]), ttl: cmp.Or(once.TTL, defaultOnceTTL),
	}
	_, err := c.Update(ctx, func(tx *Tx) error {
		if once.Key == "" {
			_, err := u.call(tx, f)
			return err
		}
		return u.attempt(tx, f)
	}, opts...)
	if once.Key != "" && errors.Is(err, ErrGuardFailed) {
		// Guards are checked before the reads are validated, so a duplicate may have committed unnoticed.
		err = cmp.Or(u.replay(c.Get(ctx, u.key)), err)
	}
	if err != nil && !errors.Is(err, errRecorded) {
		return *new(T), err
	}
	return u.result, nil
}

// onceRecord is the stored record of a request. The TypeScript and Python clients use the same format.
type onceRecord struct {
	// Request is the SHA-256 of Once.Request, in hex.
	Request string          `json:"request"`
	Result  json.RawMessage `json:"result"`
}

// errRecorded ends an update without a commit, because an earlier attempt of its request was applied.
var errRecorded = errors.New("trivet: the request is already recorded")

// onceUpdate is one call of UpdateOnce.
type onceUpdate[T any] struct {
	view         View[T]
	key, request string
	ttl          time.Duration
	result       T
}

// attempt calls f and records its result, unless the request has a record.
func (u *onceUpdate[T]) attempt(tx *Tx, f func(tx *Tx) (T, error)) error {
	tx.record = u.key
	if err := u.replay(tx.Get(u.key)); err != nil {
		return err
	}
	result, err := u.call(tx, f)
	if err != nil {
		return err
	}
	record, _ := json.Marshal(onceRecord{u.request, result}) // both fields are valid
	return tx.Put(u.key, record, WithTTL(u.ttl), TTLPauses())
}

// call calls f, sets the result as a retry would see it, and returns its JSON.
func (u *onceUpdate[T]) call(tx *Tx, f func(tx *Tx) (T, error)) (json.RawMessage, error) {
	result, err := f(tx)
	if err != nil {
		return nil, err
	}
	text, err := json.Marshal(&result)
	if err != nil {
		return nil, u.view.fails("encode", u.key, err)
	}
	return text, u.setResult(text)
}

// replay takes the outcome of reading the record. It returns nil if there is none. If the record is this
// request's, it sets the result and returns errRecorded.
func (u *onceUpdate[T]) replay(item Item, err error) error {
	if errors.Is(err, ErrNotFound) {
		return nil
	} else if err != nil {
		return err
	}
	var record onceRecord
	if json.Unmarshal(item.Value, &record) != nil || record.Request != u.request || record.Result == nil {
		return refusal("update", trivetpb.Code_IDEMPOTENCY_KEY_REUSED, "the idempotency key was already used for a different request: see %s", quoteShort(u.key))
	}
	return cmp.Or(u.setResult(record.Result), errRecorded)
}

func (u *onceUpdate[T]) setResult(text json.RawMessage) error {
	u.result = *new(T)
	if err := json.Unmarshal(text, &u.result); err != nil {
		return u.view.fails("decode", u.key, err)
	}
	return nil
}
