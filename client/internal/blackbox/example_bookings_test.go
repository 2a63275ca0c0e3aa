package blackbox

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	_ "time/tzdata"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

// These tests run the recipes for bookings in docs/sql.md.

type Booking struct {
	Room  string    `json:"room"`
	Start time.Time `json:"start"`
	End   time.Time `json:"end"`
}

var errTaken = errors.New("the room is taken")

// changeBooking runs the recipe with the given name.
func changeBooking(ctx context.Context, c *client.Client, recipe, id string, b Booking) error {
	bookings, reminders := client.JSON[Booking](c, "bookings/"), c.Queue("reminders")
	book := func(tx *client.Tx) error {
		if !b.End.After(b.Start) {
			return errors.New("a booking must end after it starts")
		}
		later := client.Where("/room", "==", b.Room).And("/end", ">", b.Start)
		for other, err := range bookings.In(tx).Query("bookings", client.Query{Where: later, Limit: 2}) {
			if err != nil {
				return err
			}
			if other.Key != id && other.Value.Start.Before(b.End) {
				return errTaken
			}
		}
		return tx.Do(bookings.OpPut(id, b),
			reminders.OpEnqueue([]byte(id), client.RunAt(b.Start.Add(-time.Hour)), client.Unique(id), client.Replace()))
	}
	move := func(tx *client.Tx) error {
		bookings.In(tx).Require(id) // a move must not recreate a canceled booking
		return book(tx)
	}
	cancel := func(tx *client.Tx) error {
		return tx.Do(client.OpDelete("bookings/"+id), reminders.OpDeleteUnique(id))
	}
	_, err := c.Update(ctx, map[string]func(*client.Tx) error{"book": book, "move": move, "cancel": cancel}[recipe])
	return err
}

func TestBookingsNeverOverlapWhileTheLeaderIsKilled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := trivettest.Start(t, trivettest.InMemory())
		c, ctx, day := cluster.Client(), t.Context(), time.Now().AddDate(0, 0, 7)
		require.NoError(t, c.DeclareIndex(ctx, "bookings", client.IndexSpec{Prefix: "bookings/", Fields: []client.IndexField{
			{Field: "/room", Type: client.IndexText}, {Field: "/end", Type: client.IndexTime},
		}}))
		var callers sync.WaitGroup
		for caller := range 12 {
			callers.Go(func() {
				r := rand.New(rand.NewPCG(uint64(caller), 0))
				for i := range 20 {
					id, start := fmt.Sprint(caller, "-", r.IntN(3)), day.Add(time.Duration(r.IntN(24))*time.Hour)
					if caller == 0 && i == 10 {
						cluster.Kill(cluster.Leader())
					}
					recipe := []string{"book", "book", "book", "move", "cancel"}[r.IntN(5)]
					err := changeBooking(ctx, c, recipe, id, Booking{"blue", start, start.Add(time.Duration(1+r.IntN(3)) * time.Hour)})
					if err != nil && !errors.Is(err, errTaken) && (recipe != "move" || !errors.Is(err, client.ErrNotFound)) {
						t.Error(err)
					}
				}
			})
		}
		callers.Wait()
		require.ErrorContains(t, changeBooking(ctx, c, "book", "swapped", Booking{"red", day.Add(time.Hour), day}), "must end after")
		require.ErrorIs(t, changeBooking(ctx, c, "move", "canceled", Booking{"red", day, day.Add(time.Hour)}), client.ErrNotFound)

		page, err := client.JSON[Booking](c, "bookings/").QueryPage(ctx, "bookings", client.Query{})
		require.NoError(t, err)
		require.Greater(t, len(page.Items), 3)
		for i, b := range page.Items[1:] {
			require.False(t, b.Value.Start.Before(page.Items[i].Value.End), "%+v overlaps %+v", b.Value, page.Items[i].Value)
		}
		stats, err := c.Queue("reminders").Stats(ctx)
		require.NoError(t, err)
		require.EqualValues(t, len(page.Items), stats.Delayed)
	})
}

func TestADailyJobIsEnqueuedOncePerLocalDay(t *testing.T) {
	c, ctx := open(t, client.Config{Endpoints: endpoints(t)}), within(t)
	berlin, err := time.LoadLocation("Europe/Berlin")
	require.NoError(t, err)
	daily := func(ctx context.Context, tick *client.Job) error {
		ms, err := strconv.ParseInt(string(tick.Value()), 10, 64)
		now := time.UnixMilli(ms).In(berlin)
		if err != nil || now.Hour() < 9 {
			return err
		}
		day := now.Format(time.DateOnly)
		_, err = c.Txn().If(client.Absent("reported/"+day)).Then(
			client.OpPut("reported/"+day, nil, client.WithTTL(30*24*time.Hour)),
			c.Queue("report").OpEnqueue([]byte(day)),
		).Commit(ctx)
		return err
	}
	// Summer time begins on 28 March. The ticks from 08:00 to 11:00 UTC on the day before are lost in an outage.
	enqueuedAt := map[string]string{}
	for now := time.Date(2027, 3, 26, 0, 0, 0, 0, time.UTC); now.Day() < 29; now = now.Add(time.Hour) {
		if now.Day() == 27 && now.Hour() >= 8 && now.Hour() < 11 {
			continue
		}
		_, err := c.Queue("ticks").Enqueue(ctx, fmt.Append(nil, now.UnixMilli()))
		require.NoError(t, err)
		tick, err := c.Queue("ticks").Receive(ctx)
		require.NoError(t, err)
		require.NoError(t, errors.Join(daily(ctx, tick), tick.Done(ctx)))
		if report, _ := c.Queue("report").Receive(ctx, client.MaxWait(0)); report != nil {
			enqueuedAt[now.In(berlin).Format("2 Jan 15:04")] = string(report.Value())
			require.NoError(t, report.Done(ctx))
		}
	}
	require.Equal(t, map[string]string{"26 Mar 09:00": "2027-03-26", "27 Mar 12:00": "2027-03-27", "28 Mar 09:00": "2027-03-28"}, enqueuedAt)
}
