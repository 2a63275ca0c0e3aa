package blackbox

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

func mustPut(t *testing.T, c *client.Client, key, value string, opts ...client.PutOption) client.PutResult {
	t.Helper()
	res, err := c.Put(t.Context(), key, []byte(value), opts...)
	require.NoError(t, err)
	return res
}

func mustGet(t *testing.T, c *client.Client, key string) client.Item {
	t.Helper()
	it, err := c.Get(t.Context(), key)
	require.NoError(t, err)
	return it
}

// alone runs a test in virtual time, with a cluster of one member.
func alone(t *testing.T, f func(*testing.T, *trivettest.Cluster, *client.Client), opts ...trivettest.Option) {
	t.Helper()
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) { f(t, cluster, cluster.Client()) }, append(opts, trivettest.Nodes(1))...)
}

// With equal attempt durations, the client that won last would always win again.
func TestContendedUpdatesStarveNoClient(t *testing.T) {
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, _ *client.Client) {
		const commits = 200
		var mu sync.Mutex
		wins, total := make([]int, 5), 0
		var wg sync.WaitGroup
		for i := range wins {
			c := open(t, cluster.Config())
			wg.Go(func() {
				for more := true; more; {
					_, err := c.Update(t.Context(), func(tx *client.Tx) error {
						defer time.Sleep(10 * time.Millisecond)
						return count("hot")(tx)
					})
					if err != nil {
						t.Error(err)
					}
					mu.Lock()
					wins[i]++
					total++
					more = total < commits
					mu.Unlock()
				}
			})
		}
		wg.Wait()
		for _, n := range wins {
			require.Greater(t, n, commits/len(wins)/4, "commits per client: %v", wins)
		}
	})
}

// renamed prefers a legacy member, which a merge would preserve.
type renamed struct {
	Name string `json:"name"`
}

func (r *renamed) UnmarshalJSON(data []byte) error {
	var doc struct{ Name, Legacy string }
	err := json.Unmarshal(data, &doc)
	if r.Name = doc.Legacy; r.Name == "" {
		r.Name = doc.Name
	}
	return err
}

func TestTypedUpdatePreservesDataThatItsTypeCannotRepresent(t *testing.T) {
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		type user struct {
			Name string `json:"name"`
		}
		ctx := t.Context()
		mustPut(t, c, "u/1", `{"id":9007199254740993,"name":"a","price":1.10}`)
		_, err := client.JSON[user](c, "u/").Update(ctx, "1", func(u *user, _ bool) error { u.Name = "b"; return nil })
		require.NoError(t, err)
		_, err = client.JSON[map[string]any](c, "u/").Update(ctx, "1", func(u *map[string]any, _ bool) error { (*u)["new"] = true; return nil })
		require.NoError(t, err)
		require.Equal(t, `{"id":9007199254740993,"name":"b","price":1.10,"new":true}`, string(mustGet(t, c, "u/1").Value))

		mustPut(t, c, "u/2", `{"legacy":"a"}`)
		_, err = client.JSON[renamed](c, "u/").Update(ctx, "2", func(u *renamed, _ bool) error { u.Name = "b"; return nil })
		require.NoError(t, err)
		require.Equal(t, `{"name":"b"}`, string(mustGet(t, c, "u/2").Value))
	})
}

func TestUpdateCommitsTypedViewAndQueueOperationsTogether(t *testing.T) {
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		ctx, numbers, in, out := t.Context(), client.JSON[int](c, "n/"), c.Queue("in"), c.Queue("out")
		mustPut(t, c, "n/a", "1", client.WithTTL(time.Hour))
		enqueue(t, in, "x")
		job := receive(t, in)
		runs := 0
		_, err := c.Update(ctx, func(tx *client.Tx) error {
			for range 2 {
				_, err := numbers.In(tx).Update("a", func(n *int, _ bool) error { *n *= 2; return nil })
				require.NoError(t, err)
			}
			if runs++; runs == 1 {
				mustPut(t, c, "n/a", "3", client.KeepLease())
			}
			require.NoError(t, tx.Do(client.OpIncrement("total", 1), out.OpEnqueue([]byte("y")), job.OpDone()))
			return numbers.In(tx).Put("b", 7)
		})
		require.NoError(t, err)
		require.Equal(t, "12", string(mustGet(t, c, "n/a").Value))
		require.NotZero(t, mustGet(t, c, "n/a").Lease)
		require.Equal(t, "7", string(mustGet(t, c, "n/b").Value))
		require.Equal(t, "1", string(mustGet(t, c, "total").Value))
		requireStats(t, in, client.QueueStats{})
		requireStats(t, out, client.QueueStats{Ready: 1})
		require.NoError(t, job.Done(ctx), "the job knows that it is done")
	})
}

func TestCacheOfAnUnchangedRangeSurvivesCompaction(t *testing.T) {
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
		mustPut(t, c, "quiet/a", "1")
		cache, err := open(t, cluster.Config()).Cache(t.Context(), client.Prefix("quiet/"), client.WithMaxAge(time.Second))
		require.NoError(t, err)
		for range 100 {
			mustPut(t, c, "busy", "")
		}
		time.Sleep(2 * time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second) // well before the next progress frame
		defer cancel()
		it, err := cache.Get(ctx, "quiet/a")
		require.NoError(t, err)
		require.Equal(t, "1", string(it.Value))
	}, trivettest.History(10))
}

func TestUpdateCommitsNothingAfterARefusedWrite(t *testing.T) {
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		ctx, numbers := t.Context(), client.JSON[float64](c, "")
		before := mustPut(t, c, "text", "no number").Revision
		set := func(to float64) func(*float64, bool) error {
			return func(n *float64, _ bool) error { *n = to; return nil }
		}
		for name, refused := range map[string]func(*client.Tx) error{
			"Put":     func(tx *client.Tx) error { return tx.Put("", nil) },
			"Delete":  func(tx *client.Tx) error { return tx.Delete("") },
			"Insert":  func(tx *client.Tx) error { return tx.Insert("", nil) },
			"Require": func(tx *client.Tx) error { return tx.Require("") },
			"too many": func(tx *client.Tx) error {
				return tx.Do(slices.Repeat([]client.Op{c.Queue("q").OpEnqueue(nil)}, 600)...)
			},
			"view's Put":    func(tx *client.Tx) error { return numbers.In(tx).Put("n", math.NaN()) },
			"view's Delete": func(tx *client.Tx) error { return numbers.In(tx).Delete("") },
			"encoding":      func(tx *client.Tx) error { return errorOfCall(numbers.In(tx).Update("n", set(math.NaN()))) },
			"decoding":      func(tx *client.Tx) error { return errorOfCall(numbers.In(tx).Update("text", set(1))) },
			"reading":       func(tx *client.Tx) error { return errorOfCall(numbers.In(tx).Update("", set(1))) },
		} {
			var first error
			ignore := func(tx *client.Tx) (int, error) {
				_ = tx.Put("before", nil)
				first = refused(tx)
				_ = tx.Put("after", nil)
				return 1, nil
			}
			_, err := c.Update(ctx, func(tx *client.Tx) error { return errorOfCall(ignore(tx)) })
			require.Error(t, first, name)
			require.Equal(t, first, err, name)
			_, err = client.UpdateOnce(ctx, c, client.Once{Prefix: "once/", Key: "k"}, ignore)
			require.Equal(t, first, err, name)
		}
		res, err := c.Update(ctx, func(tx *client.Tx) error {
			_, _ = tx.Get("missing")
			_, _ = numbers.In(tx).Update("n", func(*float64, bool) error { return errors.New("skip this document") })
			return tx.Put("after", nil)
		})
		require.NoError(t, err)
		require.Equal(t, before+1, res.Revision)
	})
}

func TestResolveReportsAnUpdateAsAppliedOnlyIfItWrote(t *testing.T) {
	for _, conflicts := range []bool{false, true} {
		alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
			mustPut(t, c, "n", "0")
			_, err := client.JSON[int](c, "").Update(shortly(t), "n", func(n *int, _ bool) error {
				if *n++; conflicts {
					mustPut(t, c, "n", "0")
				}
				cluster.Fail(trivettest.AnyMember, trivettest.LoseAnswer(), trivettest.Times(1000))
				return nil
			})
			require.ErrorIs(t, err, client.ErrUnknown)
			cluster.Heal()
			res, err := c.Resolve(t.Context(), err)
			require.NoError(t, err)
			require.Equal(t, string(mustGet(t, c, "n").Value) == "1", res.Applied)
			require.Equal(t, conflicts, errors.Is(res.Err, client.ErrConflict))
		})
	}
}

// Each update reads a key of its own, which sorts before or after the contended key, and may be newer.
func TestUpdatesTakeTurnsOnTheKeyThatConflicted(t *testing.T) {
	const callers = 32
	for _, own := range []string{"a/", "z/"} {
		for _, exists := range []bool{false, true} {
			alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
				var runs atomic.Int64
				var all sync.WaitGroup
				if exists {
					mustPut(t, c, "m", "0")
					for i := range callers {
						mustPut(t, c, fmt.Sprint(own, i), "0")
					}
				}
				for i := range callers {
					all.Go(func() {
						_, err := c.Update(t.Context(), func(tx *client.Tx) error {
							runs.Add(1)
							for _, key := range []string{fmt.Sprint(own, i), "m"} {
								_, _ = client.JSON[int](c, "").In(tx).Update(key, func(n *int, _ bool) error { *n++; return nil })
							}
							time.Sleep(5 * time.Millisecond)
							return nil
						})
						assert.NoError(t, err)
					})
				}
				all.Wait()
				assert.Equal(t, fmt.Sprint(callers), string(mustGet(t, c, "m").Value))
				assert.LessOrEqual(t, runs.Load(), int64(2*callers), "%s, exists: %t", own, exists)
			})
		}
	}
}
