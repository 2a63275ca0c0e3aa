package blackbox

import (
	"context"
	"errors"
	"io"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

func TestUpdateOfTooManyKeysFailsAndReportsTheKeyLimit(t *testing.T) {
	c, ctx := open(t, client.Config{Endpoints: endpoints(t)}), within(t)
	_, err := c.Update(ctx, func(tx *client.Tx) (err error) {
		for i := 0; i < 600 && err == nil; i++ {
			err = tx.Put(strconv.Itoa(i), nil)
		}
		return err
	})
	require.EqualValues(t, 512, requireError(t, err, client.NotApplied, client.ErrTooLarge).Limit)
}

func TestUpdateWorksAtItsKeyLimit(t *testing.T) {
	c, ctx := open(t, client.Config{Endpoints: endpoints(t)}), within(t)
	atTheLimit := func(tx *client.Tx) error {
		for i := range 512 {
			_, err := tx.Get("read/" + strconv.Itoa(i))
			require.ErrorIs(t, err, client.ErrNotFound)
			require.NoError(t, tx.Put("written/"+strconv.Itoa(i), nil))
		}
		_, err := tx.Get("read/0")
		require.ErrorIs(t, err, client.ErrNotFound)
		require.NoError(t, tx.Put("written/0", nil))
		_, err = tx.Get("written/0")
		return err
	}
	_, err := c.Update(ctx, func(tx *client.Tx) error {
		require.NoError(t, atTheLimit(tx))
		_, _ = tx.Get("one more")
		return nil
	})
	require.ErrorIs(t, err, client.ErrTooLarge)
	_, err = c.Update(ctx, atTheLimit)
	require.NoError(t, err)
}

// Many goroutines move amounts between accounts. The total stays the same, and no reader ever sees
// a different one.
func TestUpdateIsAtomic(t *testing.T) {
	c, ctx := open(t, client.Config{Endpoints: endpoints(t)}), within(t)
	accounts := []string{"account/a", "account/b", "account/c"}
	for _, a := range accounts {
		_, err := c.Put(ctx, a, []byte("100"))
		require.NoError(t, err)
	}
	number := func(tx *client.Tx, key string) (int, error) {
		it, err := tx.Get(key)
		if err != nil {
			return 0, err
		}
		return strconv.Atoi(string(it.Value))
	}
	var wg sync.WaitGroup
	for w := range 6 {
		wg.Go(func() {
			for i := range 10 {
				from, to := accounts[(w+i)%3], accounts[(w+i+1)%3]
				_, err := c.Update(ctx, func(tx *client.Tx) error {
					f, err := number(tx, from)
					if err != nil {
						return err
					}
					g, err := number(tx, to)
					if err != nil {
						return err
					}
					return errors.Join(tx.Put(from, []byte(strconv.Itoa(f-1))), tx.Put(to, []byte(strconv.Itoa(g+1))))
				})
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Go(func() {
		for range 10 {
			var sum int
			_, err := c.Update(ctx, func(tx *client.Tx) error {
				sum = 0
				for _, a := range accounts {
					n, err := number(tx, a)
					if err != nil {
						return err
					}
					sum += n
				}
				return nil
			})
			if err != nil || sum != 300 {
				t.Error(sum, err)
			}
		}
	})
	wg.Wait()
}

// If many callers update one key at the same time, each repeats its function only a few times: one
// that has lost waits for its turn.
func TestConcurrentUpdatesOfOneKeyNeedFewRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := trivettest.Start(t, trivettest.InMemory())
		c := cluster.Client()
		cluster.Fail(trivettest.AnyMember, trivettest.Delay(2*time.Millisecond), trivettest.Times(1<<30))
		const callers = 200
		var runs atomic.Int32
		var wg sync.WaitGroup
		for range callers {
			wg.Go(func() {
				_, err := c.Update(t.Context(), func(tx *client.Tx) error {
					runs.Add(1)
					return count("hot")(tx)
				})
				if err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		it, err := c.Get(t.Context(), "hot")
		require.NoError(t, err)
		require.Equal(t, strconv.Itoa(callers), string(it.Value))
		// Per update: its first run, its own turn, and one more that it lost to another caller's first run.
		require.LessOrEqual(t, int(runs.Load()), 3*callers)
	})
}

// Updates inside the functions of other Updates do not wait for each other for ever: they go on
// without their turns.
func TestUpdatesWithinUpdatesDoNotBlockEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := trivettest.Start(t, trivettest.InMemory()).Client()
		var wg sync.WaitGroup
		for i := range 10 {
			keys := []string{"a", "b"}
			wg.Go(func() {
				_, err := c.Update(t.Context(), func(tx *client.Tx) error {
					if _, err := c.Update(t.Context(), count(keys[1-i%2])); err != nil {
						return err
					}
					return count(keys[i%2])(tx)
				})
				if err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
	})
}

// count returns a function that increments the number at a key.
func count(key string) func(tx *client.Tx) error {
	return func(tx *client.Tx) error {
		n := 0
		if it, err := tx.Get(key); err == nil {
			n, _ = strconv.Atoi(string(it.Value))
		} else if !errors.Is(err, client.ErrNotFound) {
			return err
		}
		return tx.Put(key, []byte(strconv.Itoa(n+1)))
	}
}

func TestUpdateIncludesTheCallbackErrorIfReadValidationIsCanceled(t *testing.T) {
	c := open(t, client.Config{Endpoints: endpoints(t)})
	ctx, cancel := context.WithCancel(within(t))
	defer cancel()
	_, err := c.Update(ctx, func(tx *client.Tx) error {
		_, _ = tx.Get("a")
		_, _ = tx.Get("b")
		cancel()
		return io.ErrNoProgress
	})
	requireError(t, err, client.NotApplied, context.Canceled, io.ErrNoProgress)
}

func TestAViewDeletesItsDocumentOnlyIfTheUpdateCommits(t *testing.T) {
	c, ctx := open(t, client.Config{Endpoints: endpoints(t)}), within(t)
	counts := client.JSON[int](c, "deleted-in-update/")
	_, err := counts.Put(ctx, "a", 1)
	require.NoError(t, err)

	abandoned := errors.New("abandoned")
	_, err = c.Update(ctx, func(tx *client.Tx) error { return errors.Join(counts.In(tx).Delete("a"), abandoned) })
	require.ErrorIs(t, err, abandoned)
	_, err = counts.Get(ctx, "a")
	require.NoError(t, err)

	_, err = c.Update(ctx, func(tx *client.Tx) error { return counts.In(tx).Delete("a") })
	require.NoError(t, err)
	_, err = counts.Get(ctx, "a")
	require.ErrorIs(t, err, client.ErrNotFound)
}

func TestUpdateStartsNoCommitJustBeforeItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := trivettest.Start(t, trivettest.InMemory(), trivettest.Nodes(1))
		c := cluster.Client()
		mustPut(t, c, "n", "0")
		cluster.Fail(trivettest.AnyMember, trivettest.Delay(300*time.Millisecond), trivettest.Times(1<<30))
		update := func(conflicts bool, left time.Duration) error {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			_, err := c.Update(ctx, func(tx *client.Tx) error {
				err := count("n")(tx)
				if deadline, _ := ctx.Deadline(); conflicts {
					mustPut(t, c, "n", "0")
					conflicts = false
				} else {
					time.Sleep(time.Until(deadline) - left)
				}
				return err
			})
			return err
		}
		requireError(t, update(false, 50*time.Millisecond), client.NotApplied, context.DeadlineExceeded)
		// After a slow commit, the margin is wider.
		requireError(t, update(true, 200*time.Millisecond), client.NotApplied, context.DeadlineExceeded)
		require.NoError(t, update(false, 400*time.Millisecond))
		require.Equal(t, "1", string(mustGet(t, c, "n").Value))
	})
}
