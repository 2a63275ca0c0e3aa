package httpapi

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// The node applies no entry while the time passes, like a member that has just restarted.
func TestAMemberRefusesATokenOnceItKnowsThatItsTimeHasPassed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newSoloNode()
		node.unixMS = uint64(time.Now().UnixMilli())
		pass := func(d time.Duration) {
			time.Sleep(d)
			node.unixMS += uint64(d.Milliseconds())
		}
		d := openVirtualDoor(t, node, Config{})
		var made struct{ Token, Remaining string }
		d.do("POST", "/v1/tokens", `{"name":"contractor","ttl":"20s","admin":true}`).loosely(t, &made)
		require.Equal(t, "20s", made.Remaining)
		as := "Authorization: Bearer " + made.Token

		pass(15 * time.Second)
		require.Contains(t, d.do("GET", "/v1/tokens", "", as).body, `"remaining":"5s"`)
		require.Contains(t, d.do("GET", "/v1/tokens/self", "", as).body, `"remaining":"5s"`)
		require.Contains(t, d.do("GET", "/metrics", "", as).body, "trivet_token_remaining_seconds 5\n")

		pass(5 * time.Second)
		for _, node.slowMS = range []uint64{1, node.unixMS} { // only this member's clock is ahead, or the time is unknown
			require.Equal(t, 404, d.do("GET", "/v1/kv/secret", "", as).status)
		}
		node.slowMS = 0
		require.Equal(t, 401, d.do("GET", "/v1/kv/secret", "", as).status)
	})
}
