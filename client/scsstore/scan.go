package scsstore

import (
	"context"
	"errors"

	"trivet/client"
)

// afterNames sorts after the name of every session.
const afterNames = "\xff"

const scanPageItems = 1000

// scan calls visit with each item whose name is in [start, end), until visit fails. With snapshot, it reads the values
// at one revision. Otherwise it reads only the current keys, so it can outlast the history.
//
// It reads with transactions, because List names the last key of a page in its next URL, in its errors and in
// Config.OnCall, and an old key contains a token.
func (s *Store) scan(ctx context.Context, start, end string, snapshot bool, visit func(client.Item) error) error {
	start, end = s.prefix+start, s.prefix+end
	var opts []client.OpRangeOption
	if !snapshot {
		opts = append(opts, client.KeysOnly())
	}
	for limit := scanPageItems; ; {
		op := client.OpRange(client.Between(start, end), append(opts, client.Limit(limit))...)
		result, err := s.client.Txn().Then(op).Commit(ctx)
		if errors.Is(err, client.ErrTooLarge) && limit > 1 {
			limit /= 2
			continue
		}
		if err != nil {
			return err
		}
		if snapshot && opts == nil {
			opts = append(opts, client.AtRevision(result.Revision))
		}
		page := result.Results[0].Range
		for _, item := range page.Items {
			if err := visit(item); err != nil {
				return err
			}
			start = item.Key + "\x00"
		}
		if !page.More {
			return nil
		}
	}
}
