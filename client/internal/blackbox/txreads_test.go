package blackbox

import (
	"errors"
	"fmt"
	"iter"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

type seat struct{ Row int }

// Each way to read through a Tx must limit a row to three seats, however many updates race.
func TestUpdatesThatDependOnAQueryOrListAreSerializable(t *testing.T) {
	c, ctx := open(t, client.Config{Endpoints: endpoints(t)}), within(t)
	for name, count := range map[string]func(*client.Tx, client.View[seat], string) (int, error){
		"query": func(tx *client.Tx, seats client.View[seat], index string) (n int, _ error) {
			for _, err := range seats.In(tx).Query(index, client.Query{Equal: []any{1}}) {
				if n++; err != nil {
					return 0, err
				}
			}
			return n, nil
		},
		"page": func(tx *client.Tx, seats client.View[seat], index string) (int, error) {
			page, err := seats.In(tx).QueryPage(index, client.Query{Limit: 1, Count: true})
			return int(page.Count), err
		},
		"list": func(tx *client.Tx, seats client.View[seat], _ string) (n int, _ error) {
			for _, err := range seats.In(tx).List(client.Reverse()) {
				if n++; err != nil {
					return 0, err
				}
			}
			return n, nil
		},
		"count": func(tx *client.Tx, _ client.View[seat], index string) (int, error) {
			n, err := tx.Count(client.Prefix(index + "/"))
			return int(n), err
		},
	} {
		seats, errFull := client.JSON[seat](c, name+"/"), errors.New("the row is full")
		require.NoError(t, c.DeclareIndex(ctx, name, client.IndexSpec{Prefix: name + "/", Fields: []client.IndexField{{Field: "/Row", Type: client.IndexDecimal}}}))
		var racers sync.WaitGroup
		errs := make([]error, 12)
		for i := range errs {
			racers.Go(func() {
				_, errs[i] = c.Update(ctx, func(tx *client.Tx) error {
					if n, err := count(tx, seats, name); err != nil || n >= 3 {
						return errors.Join(err, errFull)
					}
					return seats.In(tx).Put(fmt.Sprint(i), seat{Row: 1})
				})
			})
		}
		racers.Wait()
		booked := 0
		for _, err := range errs {
			if err == nil {
				booked++
			} else {
				require.EqualError(t, err, errFull.Error(), name)
			}
		}
		require.Equal(t, 3, booked, name)
	}
}

func TestAnUpdateWritesNothingAfterAReadThatCannotBeChecked(t *testing.T) {
	c, ctx := open(t, client.Config{Endpoints: endpoints(t)}), within(t)
	for name, read := range map[string]func(*client.Tx){
		"a missing index":  func(tx *client.Tx) { _, _ = tx.QueryPage("missing", client.Query{}) },
		"its own put":      func(tx *client.Tx) { _, _ = tx.Count(client.Prefix("a/")) },
		"its own deletion": func(tx *client.Tx) { _, _ = tx.Count(client.Prefix("b/1")) },
		"a past revision": func(tx *client.Tx) {
			tx.List(client.Prefix("c/"), client.AtRevision(1))(func(client.Item, error) bool { return true })
		},
		"an unrelated list": nil,
	} {
		_, err := c.Update(ctx, func(tx *client.Tx) error {
			require.NoError(t, tx.Do(client.OpPut("a/"+name, nil), client.OpDeleteRange(client.Prefix("b/"))))
			if read == nil {
				_, err := tx.Count(client.Between("a0", "b/"))
				return err
			}
			read(tx)
			return nil
		})
		_, missing := c.Get(ctx, "a/"+name)
		require.Equal(t, []bool{read != nil, read != nil}, []bool{err != nil, errors.Is(missing, client.ErrNotFound)}, name)
	}
}

func TestAJobIsReplacedAndDeletedByItsUniqueKey(t *testing.T) {
	c, ctx := open(t, client.Config{Endpoints: endpoints(t)}), within(t)
	q := c.Queue("reminders")
	commit := func(op client.Op) client.OpResult {
		result, err := c.Txn().Then(op).Commit(ctx)
		require.NoError(t, err)
		return result.Results[0]
	}
	require.False(t, commit(q.OpEnqueue([]byte("old"), client.Unique("b1"), client.Replace())).Enqueue.Replaced)
	require.True(t, commit(q.OpEnqueue([]byte("new"), client.Unique("b1"), client.Replace())).Enqueue.Replaced)
	job, err := q.Receive(ctx)
	require.NoError(t, err)
	require.Equal(t, "new", string(job.Value()))
	require.Equal(t, &client.DeleteUniqueResult{Running: true}, commit(q.OpDeleteUnique("b1")).DeleteUnique)
	require.NoError(t, job.Release(ctx))
	require.Equal(t, &client.DeleteUniqueResult{}, commit(q.OpDeleteUnique("b1")).DeleteUnique, "the canceled job ended with its attempt")
	commit(q.OpEnqueue([]byte("next"), client.Unique("b1")))
	require.Equal(t, &client.DeleteUniqueResult{Deleted: true}, commit(q.OpDeleteUnique("b1")).DeleteUnique)
	require.Equal(t, &client.DeleteUniqueResult{}, commit(q.OpDeleteUnique("b1")).DeleteUnique)
}

// Whether a loop may write to what it reads must not depend on the number of pages.
func TestAnUpdateMayWriteWhileItIteratesOverSeveralPages(t *testing.T) {
	const seats = 1200
	c, ctx := open(t, client.Config{Endpoints: endpoints(t)}), within(t)
	require.NoError(t, c.DeclareIndex(ctx, "rows", client.IndexSpec{Prefix: "seats/", Fields: []client.IndexField{{Field: "/Row", Type: client.IndexDecimal}}}))
	for first := 0; first < seats; first += 400 {
		txn := c.Txn()
		for i := first; i < first+400; i++ {
			txn.Then(client.OpPut(fmt.Sprintf("seats/%04d", i), []byte(`{"Row":1}`)))
		}
		_, err := txn.Commit(ctx)
		require.NoError(t, err)
	}
	for name, read := range map[string]func(*client.Tx) iter.Seq2[client.Item, error]{
		"query": func(tx *client.Tx) iter.Seq2[client.Item, error] { return tx.Query("rows", client.Query{}) },
		"list":  func(tx *client.Tx) iter.Seq2[client.Item, error] { return tx.List(client.Prefix("seats/")) },
	} {
		_, err := c.Update(ctx, func(tx *client.Tx) error {
			items, n := read(tx), 0
			for _, err := range items {
				if n++; err != nil {
					return err
				}
				require.NoError(t, tx.Put("seats/1199", []byte(`{"Row":2}`)))
			}
			require.Equal(t, seats, n, name)
			return nil
		})
		require.NoError(t, err, name)

		_, err = c.Update(ctx, func(tx *client.Tx) error {
			items := read(tx)
			require.NoError(t, tx.Delete("seats/1199"))
			items(func(client.Item, error) bool { return true })
			return nil
		})
		require.ErrorIs(t, err, client.ErrBadRequest, "%s: a write before the loop is still refused", name)
	}
}

func TestAnUpdateWritesNothingAfterAFailedGet(t *testing.T) {
	c, ctx := open(t, client.Config{Endpoints: endpoints(t)}), within(t)
	for name, test := range map[string]struct {
		earlier client.Op
		key     string
	}{
		"an empty key":         {client.OpDelete("other"), ""},
		"its own range":        {client.OpDeleteRange(client.Prefix("r/")), "r/1"},
		"its own nested write": {client.OpTxn(c.Txn().Then(client.OpPut("nested", nil))), "nested"},
	} {
		_, err := c.Update(ctx, func(tx *client.Tx) error {
			require.NoError(t, tx.Do(test.earlier))
			_, _ = tx.Get(test.key)
			return tx.Put("computed", nil)
		})
		require.ErrorIs(t, err, client.ErrBadRequest, name)
	}
	_, err := c.Get(ctx, "computed")
	require.ErrorIs(t, err, client.ErrNotFound)
}

func TestAnUpdateKeepsTheTTLOfItsOwnPut(t *testing.T) {
	c, ctx := open(t, client.Config{Endpoints: endpoints(t)}), within(t)
	_, err := c.Update(ctx, func(tx *client.Tx) error {
		return errors.Join(tx.Put("a/1", nil, client.WithTTL(time.Hour)), tx.Put("a/1", nil, client.KeepLease()))
	})
	require.NoError(t, err)
	item, err := c.Get(ctx, "a/1")
	require.NoError(t, err)
	require.NotZero(t, item.Lease)
}

func TestUpdatesThatShareOnlyAListingNeedFewRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const callers = 100
		cluster := trivettest.Start(t, trivettest.InMemory())
		c := cluster.Client()
		cluster.Fail(trivettest.AnyMember, trivettest.Delay(2*time.Millisecond), trivettest.Times(1<<30))
		var runs atomic.Int64
		var racers sync.WaitGroup
		errs := make([]error, 2*callers)
		for i := range errs {
			if i >= callers {
				time.Sleep(3 * time.Millisecond) // these arrive while the others retry
			}
			racers.Go(func() {
				_, errs[i] = c.Update(t.Context(), func(tx *client.Tx) error {
					runs.Add(1)
					_, err := tx.Count(client.Prefix("seats/"))
					return errors.Join(err, tx.Put(fmt.Sprint("seats/", i), nil))
				})
			})
		}
		racers.Wait()
		require.NoError(t, errors.Join(errs...))
		// Those of the first half run again in their turn, and nearly all the others wait for theirs before they read.
		require.LessOrEqual(t, runs.Load(), int64(3*callers+callers/4))
	})
}
