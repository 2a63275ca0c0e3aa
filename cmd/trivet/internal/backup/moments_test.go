package backup

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/cmd/trivet/internal/backup/target"
	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/store"
	"trivet/trivettest"
)

// scribble performs seeded random writes of every kind until ctx is canceled, ignoring errors.
func scribble(ctx context.Context, c *client.Client, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 0))
	for i := 0; ctx.Err() == nil; i++ {
		key := "k" + strconv.Itoa(random.IntN(50))
		value := bytes.Repeat([]byte{byte('a' + i%26)}, random.IntN(300))
		attempt, cancel := context.WithTimeout(ctx, 5*time.Second)
		switch random.IntN(9) {
		case 0:
			_, _ = c.Put(attempt, key, value, client.WithTTL(time.Duration(1+random.IntN(20))*time.Second))
		case 1:
			if lease, err := c.LeaseGrant(attempt, 10*time.Second); err == nil {
				_, _ = c.Put(attempt, key, value, client.WithLease(lease.ID))
				_, _ = c.Put(attempt, "also "+key, value, client.WithLease(lease.ID))
				if random.IntN(2) == 0 {
					_, _ = c.LeaseRevoke(attempt, lease.ID)
				}
			}
		case 2:
			if lock, err := c.Lock(attempt, "lock"); err == nil {
				_, _ = c.Put(attempt, key, value, client.WithGuard("lock", lock.Token()))
				if random.IntN(4) > 0 {
					_ = lock.Unlock(attempt)
				}
			}
		case 3:
			_, _ = c.Put(attempt, key, value, client.WithIdempotencyKey(fmt.Sprint(seed, i/3)))
		case 4:
			_, _ = c.DeleteRange(attempt, client.Prefix("k1"))
		case 5:
			_, _ = c.Add(attempt, "n", 1)
		case 6:
			_, _ = c.Txn().If(client.Exists(key)).Then(client.OpPut(key, value), client.OpDelete("also "+key)).Else(client.OpPut("new", value)).Commit(attempt)
		default:
			_, _ = c.Put(attempt, key, value)
		}
		cancel()
		time.Sleep(time.Duration(random.IntN(200)) * time.Millisecond) // virtual
	}
}

// Restores match GET /v1/snapshot byte for byte, under load and across a leader change, a restart and a restore.
func TestRestoreToALogIndexMatchesALiveSnapshotByteForByte(t *testing.T) {
	longtest.Skip(t)
	synctest.Test(t, func(t *testing.T) {
		c := trivettest.Start(t, trivettest.InMemory(), trivettest.History(500))
		to, err := target.Open(t.TempDir(), target.Options{})
		require.NoError(t, err)
		cfg := newWork(t).cfg
		cfg.Source, cfg.Target, cfg.FullEvery = c.Client(), to, time.Minute
		stop := start(t, cfg)
		time.Sleep(time.Second)

		ctx, cancel := context.WithCancel(t.Context())
		var writers sync.WaitGroup
		for i := range 4 {
			writers.Go(func() { scribble(ctx, c.Client(), uint64(i)) })
		}
		var kept [][]byte
		for i := range 9 {
			time.Sleep(15 * time.Second)
			var b bytes.Buffer
			require.NoError(t, c.Client().SnapshotSave(ctx, &b, nil))
			kept = append(kept, b.Bytes())
			switch leader := c.Leader(); i {
			case 3:
				c.Kill(leader)
				time.Sleep(10 * time.Second)
				c.Restart(leader)
			case 7:
				_, err := c.Client().SnapshotRestore(ctx, bytes.NewReader(kept[2]), nil)
				require.NoError(t, err)
			}
		}
		cancel()
		writers.Wait()
		time.Sleep(30 * time.Second) // virtual
		require.NoError(t, stop())

		archives, err := Archives(t.Context(), to, Keys{})
		require.NoError(t, err)
		require.Len(t, archives, 1)
		fulls, err := archives[0].Fulls(t.Context())
		require.NoError(t, err)
		require.Greater(t, len(fulls), 1)
		checks, err := archives[0].Checks(t.Context())
		require.NoError(t, err)
		for i, f := range fulls {
			require.True(t, isVerified(f, checks), i)
		}
		for i, want := range kept {
			header, err := store.ReadSnapshotHeader(bytes.NewReader(want))
			require.NoError(t, err)
			var got bytes.Buffer
			r, err := archives[0].Restore(t.Context(), Moment{Index: header.Index}, &got, nil)
			require.NoError(t, err)
			require.Equal(t, header.Revision, r.Revision)
			require.True(t, bytes.Equal(want, got.Bytes()), "moment %d, entry %d", i, header.Index)
		}
	})
}

// Every revision can be restored, including those inside a log entry.
func TestRestoreReproducesRevisionsWithinALogEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWork(t)
		w.start()
		time.Sleep(time.Second)
		random := rand.New(rand.NewPCG(3, 0))
		for w.c.state.Revision() < 150 {
			var commands []*trivetpb.Command
			for range 1 + random.IntN(6) {
				key := "k" + strconv.Itoa(random.IntN(9))
				command := put(key, strconv.Itoa(random.IntN(1000)))
				switch random.IntN(6) {
				case 0:
					command = &trivetpb.Command{Command: &trivetpb.Command_Op{Op: &trivetpb.Op{Op: &trivetpb.Op_Delete{Delete: &trivetpb.DeleteOp{Key: []byte(key)}}}}}
				case 1:
					command.GetOp().GetPut().TtlMs = uint64(1 + random.IntN(5))
				case 2:
					command = &trivetpb.Command{Command: &trivetpb.Command_Expire{Expire: &trivetpb.Expire{}}}
				}
				commands = append(commands, command)
			}
			w.c.apply(t, commands...)
		}
		time.Sleep(20 * time.Second)
		require.NoError(t, w.stop())
		a := w.archive()
		for revision := uint64(1); revision <= w.c.state.Revision(); revision++ {
			var b bytes.Buffer
			r, err := a.Restore(t.Context(), Moment{Revision: revision}, &b, nil)
			require.NoError(t, err)
			restored := store.New()
			require.NoError(t, restored.Restore(&b))
			require.Equal(t, r.Revision, restored.Revision())
			// Leases that expire in one command cannot be separated.
			possible := uint64(1)
			for _, end := range w.c.ends {
				if end <= revision {
					possible = max(possible, end)
				}
			}
			require.Equal(t, possible, r.Revision)
			require.Equal(t, itemsAt(t, w.c.state, r.Revision), itemsAt(t, restored, r.Revision), "revision %d", revision)
		}
	})
}

func itemsAt(t *testing.T, s *store.Store, revision uint64) []store.Item {
	t.Helper()
	v, err := s.View(revision)
	require.NoError(t, err)
	defer v.Close()
	return slices.Collect(v.Range(&trivetpb.KeyRange{}, store.RangeOptions{}))
}
