package httpapi

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

// A restore jumps to the wall clock, so it would issue revisions ahead of the clock a second time.
func TestAdvanceRejectsARevisionAheadOfTheWallClock(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	advance := func(to time.Time) response {
		return d.do("POST", "/v1/advance", fmt.Sprintf(`{"at_least":%d}`, to.UnixMicro()))
	}
	advance(time.Now().Add(50*time.Second)).requireProblem(t, trivetpb.Code_BAD_REQUEST)
	now := time.Now()
	require.Equal(t, 200, advance(now).status)
	require.GreaterOrEqual(t, d.node.Store().Revision(), uint64(now.UnixMicro()))
}
