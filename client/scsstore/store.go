package scsstore

import (
	"cmp"
	"context"
	"errors"
	"time"

	"trivet/client"
	"trivet/client/internal/secretkeys"
)

const (
	// tombstoneTTL is how long a deleted session refuses commits. It must exceed the duration of a request.
	tombstoneTTL = time.Hour
	// maxTokenBytes limits session tokens. It is far above the 43 bytes of scs's tokens, and far below the
	// maximum key size.
	maxTokenBytes = 512
)

// Store implements scs.CtxStore, scs.IterableStore and scs.IterableCtxStore. It is safe for concurrent use.
type Store struct {
	client *client.Client
	prefix string
}

// New returns a store whose keys begin with prefix, or with sessions/ if that is empty. The prefix must hold only
// sessions, and the client's token must be able to write it. Stores with different prefixes cannot reach each other's
// sessions, even if one prefix begins with the other, as long as scs generates the tokens.
func New(c *client.Client, prefix string) *Store {
	return &Store{c, cmp.Or(prefix, "sessions/")}
}

// FindCtx returns a session's data. A token that is unknown, expired, deleted or malformed is not found.
func (s *Store) FindCtx(ctx context.Context, token string) (data []byte, found bool, err error) {
	if len(token) > maxTokenBytes { // the token comes from a cookie, so it can be anything
		return nil, false, nil
	}
	ctx = secretkeys.Below(ctx, s.prefix)
	item, err := s.client.Get(ctx, s.key(token))
	if errors.Is(err, client.ErrNotFound) {
		err = nil
	}
	if err != nil || len(item.Value) == 0 {
		return nil, false, err
	}
	return item.Value, true, nil
}

// CommitCtx stores a session until expiry. It does nothing while the key holds the empty value that
// [Store.DeleteCtx] leaves for an hour.
func (s *Store) CommitCtx(ctx context.Context, token string, data []byte, expiry time.Time) error {
	if len(token) > maxTokenBytes || len(data) == 0 {
		return errors.New("scsstore: a session needs data, and a token of at most 512 bytes")
	}
	ctx = secretkeys.Below(ctx, s.prefix)
	key := s.key(token)
	_, err := s.client.Txn().If(client.ValueOf(key).NotEqual([]byte{})).Then(client.OpPut(key, data, client.WithExpiresAt(expiry))).Commit(ctx)
	return err
}

// DeleteCtx ends a session by replacing its data with an empty value, which blocks later commits. If a quota
// rejects that write, it deletes the key instead.
func (s *Store) DeleteCtx(ctx context.Context, token string) error {
	if token == "" || len(token) > maxTokenBytes { // scs also destroys sessions that it never stored
		return nil
	}
	ctx = secretkeys.Below(ctx, s.prefix)
	_, err := s.client.Put(ctx, s.key(token), nil, client.WithTTL(tombstoneTTL))
	if errors.Is(err, client.ErrQuota) {
		_, err = s.client.Delete(ctx, s.key(token))
	}
	return err
}

// AllCtx returns the data of all sessions by token. It reads them all into memory.
func (s *Store) AllCtx(ctx context.Context) (map[string][]byte, error) {
	ctx = secretkeys.Below(ctx, s.prefix)
	sessions := map[string][]byte{}
	for item, err := range s.client.List(ctx, client.Prefix(s.prefix)) {
		if err != nil {
			return nil, err
		}
		if token, ok := s.token(item.Key); ok && len(item.Value) > 0 {
			sessions[token] = item.Value
		}
	}
	return sessions, nil
}

// Find is FindCtx with the client's timeout.
func (s *Store) Find(token string) (data []byte, found bool, err error) {
	return s.FindCtx(context.Background(), token)
}

// Commit is CommitCtx with the client's timeout.
func (s *Store) Commit(token string, data []byte, expiry time.Time) error {
	return s.CommitCtx(context.Background(), token, data, expiry)
}

// Delete is DeleteCtx with the client's timeout.
func (s *Store) Delete(token string) error { return s.DeleteCtx(context.Background(), token) }

// All is AllCtx with the client's timeout.
func (s *Store) All() (map[string][]byte, error) { return s.AllCtx(context.Background()) }
