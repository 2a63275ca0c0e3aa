package client

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/poolkeys"
)

// Requests that hang at an instance are retried only once its target is removed.
func TestRequestsToARemovedPoolInstanceAreCanceled(t *testing.T) {
	for name, forget := range map[string]func(*targets, *target){
		"it expires during a drain": func(ts *targets, _ *target) {
			ts.update("a", poolkeys.Instance{Address: "a:1", State: string(InstanceDrained)})
			ts.update("a", poolkeys.Instance{})
		},
		"it is lost and unreachable": func(ts *targets, a *target) {
			ts.update("a", poolkeys.Instance{})
			ts.update("b", poolkeys.Instance{})
			ts.rebuild(time.Minute)
			ts.failed(a, true)
		},
	} {
		t.Run(name, func(t *testing.T) {
			ts := &targets{byID: map[string]*target{}, lost: map[string]*target{}}
			for _, id := range []string{"a", "b"} {
				ts.update(id, poolkeys.Instance{Address: id + ":1", State: poolkeys.Ready})
			}
			a := ts.byID["a"]
			forget(ts, a)
			ts.rebuild(time.Minute)
			require.NotContains(t, ts.all, a)
			require.Error(t, a.removed.Err())
		})
	}
}
