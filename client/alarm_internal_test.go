package client

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// Alarms fire at their time, in whatever order they were set, and not after they were stopped.
func TestAlarms(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s alarms
		defer s.close()
		began := time.Now()
		var mu sync.Mutex
		rang := map[string]time.Duration{}
		set := func(name string, d time.Duration) *alarm {
			return s.after(d, func() {
				mu.Lock()
				defer mu.Unlock()
				rang[name] = time.Since(began)
			})
		}
		set("second", 2*time.Second)
		set("fourth", 4*time.Second)
		stopped := set("stopped", time.Second)
		set("first", time.Second) // the timer must fire earlier than it was set to
		s.stop(stopped)
		s.stop(stopped)
		time.Sleep(3 * time.Second)
		synctest.Wait()
		set("third", 500*time.Millisecond)
		time.Sleep(time.Minute)
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		require.Equal(t, map[string]time.Duration{
			"first": time.Second, "second": 2 * time.Second, "third": 3500 * time.Millisecond, "fourth": 4 * time.Second,
		}, rang)
		require.Empty(t, s.list)
	})
}

// A later alarm does not set the timer again: that is the purpose of alarms.
func TestAlarmsShareATimer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s alarms
		defer s.close()
		first := s.after(time.Second, func() {})
		at := s.next
		for range 10 {
			s.stop(first)
			time.Sleep(time.Millisecond)
			first = s.after(time.Second, func() {})
			require.Equal(t, at, s.next, "the timer was set anew")
		}
		s.stop(first)
		time.Sleep(2 * time.Second)
		synctest.Wait()
		require.Zero(t, s.next, "the timer goes on with nothing to fire for")
	})
}
