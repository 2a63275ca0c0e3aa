package conformance

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"trivet/client"
)

const backfilled, editors = 2000, 8

// account is what the traffic has done to a document.
type account struct {
	edits   int
	deleted bool
	// paid has the fields that the traffic has set. A backfill must never replace them.
	paid map[string]bool
}

func accountKey(i int) string { return fmt.Sprintf("%s%04d", documents, i) }

// edit changes or deletes a document. field is the one that the current backfill sets.
func (a *account) edit(ctx context.Context, c *client.Client, key, field string, deletes bool) (err error) {
	if a.deleted = a.deleted || deletes; a.deleted {
		_, err = c.Delete(ctx, key)
		return err
	}
	a.edits, a.paid[field] = a.edits+1, true
	_, err = c.Patch(ctx, key, fmt.Appendf(nil, `{%q:"paid"}`, field), client.AddField("/edits", 1))
	return err
}

// Each backfill adds another field, and they follow each other until the last leader has been killed.
func TestABackfillUndoesNoWriteWhileTheLeaderIsKilled(t *testing.T) {
	for _, name := range clients {
		t.Run(name, func(t *testing.T) {
			members := startCluster(t, 3)
			ctx, cancel := context.WithTimeout(t.Context(), time.Duration(1+*kills)*patience)
			defer cancel()
			admin, err := client.Open(ctx, client.Config{Endpoints: members.URLs(), Timeout: patience})
			require.NoError(t, err)
			defer admin.Close()
			accounts := make([]account, backfilled)
			for first := 0; first < backfilled; first += 500 {
				txn := admin.Txn()
				for i := first; i < first+500; i++ {
					accounts[i].paid = map[string]bool{}
					txn = txn.Then(client.OpPut(accountKey(i), []byte(`{"edits":0}`)))
				}
				_, err := txn.Commit(ctx)
				require.NoError(t, err)
			}
			d := startDriver(t, name)
			handle, err := d.do(ctx, call{Method: "open", Args: []any{strings.Join(members.URLs(), ",")}, Options: object{"timeout": plain(patience.Seconds())}})
			require.NoError(t, err)
			defer d.do(ctx, call{On: handle, Method: "close"})

			group, running := errgroup.WithContext(ctx)
			w := &workload{ctx: running}
			var backfills atomic.Int64
			var killed, finished atomic.Bool
			for editor := range editors {
				group.Go(func() (err error) {
					for random := rand.New(rand.NewPCG(*seed, uint64(editor))); err == nil && !finished.Load(); w.commits.Add(1) {
						i := random.IntN(backfilled/editors)*editors + editor
						err = accounts[i].edit(running, admin, accountKey(i), fmt.Sprint("plan", backfills.Load()), random.IntN(100) == 0)
					}
					return err
				})
			}
			changed := 0
			group.Go(func() error {
				defer finished.Store(true)
				for ; !killed.Load(); backfills.Add(1) {
					field := fmt.Sprint("plan", backfills.Load())
					n, err := d.do(running, call{On: handle, Method: "patch_all", Args: []any{documents, object{field: "free"}},
						Options: object{"where": []any{[]any{"/" + field, "is_null"}}}})
					if err != nil {
						return err
					}
					changed += integer(n)
				}
				return nil
			})
			group.Go(func() error {
				defer killed.Store(true)
				return w.killLeaders(members, *kills)
			})
			require.NoError(t, group.Wait())

			for i, a := range accounts {
				item, err := admin.Get(ctx, accountKey(i))
				if a.deleted {
					require.True(t, errors.Is(err, client.ErrNotFound), "%s has come back", accountKey(i))
					continue
				}
				require.NoError(t, err)
				var got map[string]any
				require.NoError(t, json.Unmarshal(item.Value, &got))
				want := map[string]any{"edits": float64(a.edits)}
				for n := range backfills.Load() {
					want[fmt.Sprint("plan", n)] = "free"
				}
				for field := range a.paid {
					want[field] = "paid"
				}
				require.Equal(t, want, got, item.Key)
				require.LessOrEqual(t, int(item.Version), 1+a.edits+int(backfills.Load()), "a backfill has changed %s twice", item.Key)
			}
			t.Logf("%d backfills changed %d documents", backfills.Load(), changed)
		})
	}
}
