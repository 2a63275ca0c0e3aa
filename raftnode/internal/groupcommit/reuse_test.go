package groupcommit

import (
	"context"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/peer"
)

// The buffer of a proposal's commands is reused only once all have their results, because every attempt reads
// it. TestMain overwrites released buffers.
func TestCommandBuffersAreReusedOnlyAfterTheLastAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 100
		commands := make([]*trivetpb.Command, n)
		var want [][]byte
		for i, encoded := range commandsOf(n, 200) {
			commands[i] = &trivetpb.Command{}
			require.NoError(t, commands[i].UnmarshalVT(encoded))
			commands[i].Session, commands[i].Seq = 5, uint64(i+1)
			encoded, err := commands[i].MarshalVT()
			require.NoError(t, err)
			want = append(want, encoded)
		}
		d := newFakeQueue()
		propose := func(ctx context.Context) <-chan []*trivetpb.Result {
			done := make(chan []*trivetpb.Result, 1)
			go func() {
				results, err := d.EncodeAndCommit(ctx, commands)
				require.NoError(t, err)
				done <- results
			}()
			synctest.Wait()
			d.dispatchAll()
			return done
		}
		requireEntry := func(i int) {
			t.Helper()
			require.Len(t, d.entries, i+1)
			for c := range want {
				got, err := d.command(t, i, c).MarshalVT()
				require.NoError(t, err)
				require.Equal(t, want[c], got)
			}
		}

		d.leaderIs = "n2"
		done := propose(t.Context())
		require.Equal(t, want, d.sent[0].Commands)
		d.Forwarded(d.sent[0], nil, nil, peer.ErrPeerLost)
		time.Sleep(2 * RetryPause) // virtual
		d.dispatchAll()
		require.Equal(t, want, d.sent[1].Commands)
		d.Forwarded(d.sent[1], nil, nil, peer.ErrPeerLost)
		d.lead(3)
		d.dispatchAll()
		requireEntry(0)
		l := d.entries[0]
		l.Index = 10
		d.Storing([]*raft.Log{&l})
		d.StepDown(0)
		d.lead(4)
		d.dispatchAll()
		requireEntry(1)
		d.commit(t, 1, 11, n)
		require.Len(t, <-done, n)

		// raft and the peer have copies, so the next proposal can reuse the buffer.
		done = propose(t.Context())
		requireEntry(2)
		require.Equal(t, want, d.sent[0].Commands)
		d.commit(t, 2, 12, n)
		require.Len(t, <-done, n)
		requireEntry(2)

		// A caller gives up while its commands are still in flight.
		over, cancel := context.WithCancel(t.Context())
		done = propose(over)
		cancel()
		require.True(t, (<-done)[0].Problem.Unknown)
		requireEntry(3)
		l = d.entries[3]
		l.Index = 13
		d.Storing([]*raft.Log{&l})
		d.StepDown(0)
		require.True(t, d.Idle())
	})
}

// Writes are accepted while an entry is being encoded. Anything that would release that entry's commands waits.
func TestAnEntryIsEncodedWithoutTheLock(t *testing.T) {
	for name, end := range map[string]func(*Queue){
		"StepDown": func(q *Queue) { q.StepDown(0) },
		"Abandon":  func(q *Queue) { q.Abandon(notLeading.Problem) },
	} {
		t.Run(name, func(t *testing.T) {
			d := newFakeQueue()
			d.lead(3)
			p, _ := d.submit(commandsOf(2, 100), true)
			d.Made = func(int, int) {
				require.True(t, d.mu.TryLock())
				d.mu.Unlock()
				go end(d.Queue)
				for range 10_000 {
					runtime.Gosched()
					select {
					case <-p.done:
						t.Fatal("the commands were concluded while they were copied")
					default:
					}
				}
			}
			d.dispatchAll()
			<-p.done
		})
	}
}
