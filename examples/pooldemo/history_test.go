package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
)

// What must never happen is found, and what may happen is not.
func TestHistory(t *testing.T) {
	const (
		ann   = 3 // the partition of the cart "ann", of four
		x, y  = `instances/x {"state":"ready"}`, `instances/y {"state":"ready"}`
		asked = `partitions/3 {"owner":"x","token":5,"state":"releasing"}`
	)
	require.Equal(t, ann, client.PartitionOf("ann", 4))
	owned := func(by string, token int) string {
		return fmt.Sprintf(`partitions/3 {"owner":%q,"token":%d,"state":"owned"}`, by, token)
	}
	for _, tt := range []struct {
		name, want string
		revisions  []string // of changes with ";" between them; a key alone is deleted
	}{
		{"a handover", "", []string{x, owned("x", 5), "cart ann 5 x", y, asked, "cart ann 5 x", owned("y", 6), "cart ann 6 y"}},
		{"another instance has the token", `was written by "y"`, []string{x + ";" + y, owned("x", 5), "cart ann 5 y"}},
		{"an owner that dies", "", []string{x + ";" + y, owned("x", 5), "instances/x;partitions/3", owned("y", 6)}},
		{"many at once", "", []string{x, `partitions/1 {"owner":"x","token":9,"state":"owned"};` + owned("x", 8)}},
		{"a former owner writes", "the cart ann was written with token 5", []string{x + ";" + y, owned("x", 5), asked, owned("y", 6), "cart ann 5"}},
		{"nobody's cart is written", "is owned with token 0", []string{x, "cart ann 5"}},
		{"a write without a token", "does not say by whom", []string{x, "cart ann 0"}},
		{"an old token", "after 5 was given", []string{x, owned("x", 5), asked, "partitions/3", owned("x", 4)}},
		{"an owner that is gone", "is not in the pool", []string{x, owned("y", 5)}},
		{"taken away, and given to nobody", "was taken from x", []string{x, owned("x", 5), "partitions/3"}},
		{"taken away", "was not asked for", []string{x + ";" + y, owned("x", 5), owned("y", 6)}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			h := newHistory(4)
			for i, revision := range tt.revisions {
				var events []client.Event
				for change := range strings.SplitSeq(revision, ";") {
					key, value, put := strings.Cut(change, " ")
					e := client.Event{Type: client.EventDelete, Item: client.Item{Key: "pools/carts/" + key}}
					if put {
						e.Type, e.Item.Value = client.EventPut, []byte(value)
					}
					if key == "cart" {
						name, token, _ := strings.Cut(value, " ")
						token, writer, _ := strings.Cut(token, " ")
						e.Item.Key, e.Item.Value = "carts/"+name, fmt.Appendf(nil, `{"token":%s,"writer":%q}`, token, writer)
					}
					events = append(events, e)
				}
				h.apply(uint64(i+1), events, time.Now())
			}
			if tt.want == "" {
				require.Empty(t, h.broken)
			} else {
				require.Len(t, h.broken, 1)
				require.Contains(t, h.broken[0], tt.want)
			}
		})
	}
}

func TestLeastMoves(t *testing.T) {
	owners := func(text string) (all []string) {
		for id := range strings.SplitSeq(text, "") {
			all = append(all, strings.TrimSpace(id))
		}
		return all
	}
	pool := func(text string) map[string]string {
		m := map[string]string{}
		for _, id := range owners(text) {
			m[id] = "ready"
		}
		return m
	}
	for _, tt := range []struct {
		owners, instances string
		want              int
	}{
		{"aaaa", "a", 0}, {"aaaa", "ab", 2}, {"aabb", "a", 2}, {"aaabb", "ab", 0}, {"aaaab", "ab", 1},
		{"aabbcc", "ab", 2}, {"aaabbb", "abcd", 2}, {"aaaaaa", "bc", 6}, {"  ab", "ab", 0},
	} {
		require.Equal(t, tt.want, leastMoves(owners(tt.owners), pool(tt.instances)), "%+v", tt)
	}
}
