package availability

import (
	"context"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// lateBalancer sends requests to n1 until a time, and then to n2.
type lateBalancer struct{ until time.Time }

func (b lateBalancer) RoundTrip(*http.Request) (*http.Response, error) {
	member := "n1"
	if time.Now().After(b.until) {
		member = "n2"
	}
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{"Trivet-Node": {member}}, Body: http.NoBody}, nil
}

func TestNoMemberIsLeftWithoutAWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		w := &httpWatches{client: &http.Client{Transport: lateBalancer{time.Now().Add(riseTime)}}, url: "http://127.0.0.1"}
		responses, err := w.openAtEach(ctx, 2, 1)
		require.NoError(t, err)
		require.Len(t, responses, 2)

		_, err = w.openAtEach(ctx, 2, 1)
		require.ErrorContains(t, err, "only 1 of 2 members")
	})
}
