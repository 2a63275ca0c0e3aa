package scsstore

import (
	"context"
	"encoding/json"

	"trivet/client"
)

// Migrate moves the sessions that releases before 0.10 stored, whose keys contain their tokens, to hashed keys. It is
// safe while the sessions are in use, and can be repeated after an error. Instances of those releases cannot find a
// session that has moved.
func (s *Store) Migrate(ctx context.Context) error {
	move := func(item client.Item) error {
		if token, ok := s.oldToken(item.Key); ok {
			return s.move(ctx, token)
		}
		return nil
	}
	// The two ranges leave out the hashed keys. The character after the semicolon is <.
	if err := s.scan(ctx, "", hashMark, false, move); err != nil {
		return err
	}
	return s.scan(ctx, "sha256<", afterNames, false, move)
}

// move gives a session its hashed key, and keeps its data. The new key takes over the old one's lease, and so
// its deadline.
func (s *Store) move(ctx context.Context, token string) error {
	for {
		_, old, err := s.read(ctx, s.key(token), s.oldKey(token))
		// The stores for Express and Django have the same default prefix. They write JSON, under shorter IDs.
		foreign := len(token) != scsTokenBytes && json.Valid(old.Item.Value)
		if err != nil || !isLive(old) || foreign || old.Item.Lease == 0 {
			return err
		}
		put := s.client.Txn().If(client.Absent(s.key(token))).Then(client.OpPut(s.key(token), old.Item.Value, client.WithLease(old.Item.Lease)))
		result, err := s.client.Txn().If(client.Unchanged(old.Item)).Then(client.OpTxn(put), client.OpDelete(old.Item.Key)).Commit(ctx)
		if err != nil || result.Succeeded {
			return err
		}
	}
}
