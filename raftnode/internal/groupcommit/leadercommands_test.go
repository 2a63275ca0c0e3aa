package groupcommit

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

func TestExpireCommandPrecedesWritesStampedWithANewMillisecond(t *testing.T) {
	expire, err := (&trivetpb.Command{Command: &trivetpb.Command_Expire{Expire: &trivetpb.Expire{}}}).MarshalVT()
	require.NoError(t, err)
	type entry struct {
		clockMS uint64
		expires bool
	}
	for name, write := range map[string]func(*fakeQueue){
		"a caller's write": func(d *fakeQueue) { d.submit(commandsOf(1, 30), false) },
		"the leader's own": func(d *fakeQueue) { d.ProposeIn(d.Leading(), commandsOf(1, 30)[0]) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newFakeQueue()
				d.lead(3)
				time.Sleep(5300 * time.Microsecond) // virtual
				write(d)
				d.dispatchAll()
				d.commit(t, 0, 6, 1)
				require.NotNil(t, d.ProposeExpire(d.Leading(), expire))
				write(d)
				d.dispatchAll()
				d.commit(t, 1, 7, 1)
				time.Sleep(800 * time.Microsecond) // virtual
				write(d)
				d.dispatchAll()

				var log []entry
				for _, l := range d.entries {
					var e trivetpb.Entry
					require.NoError(t, e.UnmarshalVT(l.Data))
					log = append(log, entry{e.ClockMs, e.Commands[0].GetExpire() != nil})
				}
				require.Equal(t, []entry{{1005, false}, {1005, false}, {1005, true}, {1006, false}}, log)
			})
		})
	}
}

// At the start of a term, the state's clock is that of the current millisecond.
func TestAWaitingExpireIsProposedWithoutOtherWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, applied := newFakeQueue(), make(chan raft.Log, 1)
		d.Apply = func(l raft.Log) { applied <- l }
		d.lead(3)
		go d.Dispatch(t.Context().Done())
		d.ProposeExpire(d.Leading(), nil)
		synctest.Wait()
		require.Empty(t, applied)
		synctest.Sleep(time.Millisecond) // virtual
		require.Len(t, applied, 1)
	})
}

func TestAWaitingExpireIsAbandonedWithItsLeadership(t *testing.T) {
	for name, end := range map[string]func(*fakeQueue){
		"the term ends":           func(d *fakeQueue) { d.StepDown(0) },
		"the term is handed over": func(d *fakeQueue) { d.Pause(3) },
		"the node stops":          func(d *fakeQueue) { d.Abandon(&trivetpb.Problem{}) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newFakeQueue()
				d.lead(3)
				done := d.ProposeExpire(d.Leading(), nil)
				end(d)
				time.Sleep(time.Millisecond) // virtual
				d.dispatchAll()
				<-done // synctest fails the test if this blocks forever
				require.Empty(t, d.entries)
			})
		})
	}
}
