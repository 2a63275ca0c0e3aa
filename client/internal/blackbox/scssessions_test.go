package blackbox

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/client/scsstore"
	"trivet/trivettest"
)

// examples/webservice runs the store in scs itself.

func withStore(t *testing.T, f func(*testing.T, *trivettest.Cluster, *scsstore.Store), opts ...trivettest.Option) {
	synctest.Test(t, func(t *testing.T) {
		cluster := trivettest.Start(t, append(opts, trivettest.InMemory(), trivettest.Nodes(1))...)
		f(t, cluster, scsstore.New(cluster.Client(), ""))
	})
}

func findSession(t *testing.T, s *scsstore.Store, token string) string {
	t.Helper()
	data, found, err := s.Find(token)
	require.NoError(t, err)
	require.Equal(t, data != nil, found)
	return string(data)
}

// name returns the stored name of a token's session.
func storedName(token string) string { return fmt.Sprintf("sha256;%x", sha256.Sum256([]byte(token))) }

func TestNoListedKeyIsALogin(t *testing.T) {
	withStore(t, func(t *testing.T, cluster *trivettest.Cluster, outer *scsstore.Store) {
		inner := scsstore.New(cluster.Client(), "sessions/forum/")
		for _, s := range []*scsstore.Store{outer, inner} {
			require.NoError(t, s.Commit("secret", []byte("ann"), time.Now().Add(time.Hour)))
		}
		keys := storedKeys(t, cluster.Client())
		require.Equal(t, []string{"sessions/forum/" + storedName("secret"), "sessions/" + storedName("secret")}, keys)
		for _, key := range keys {
			for i := range key {
				require.Empty(t, findSession(t, outer, key[i:])+findSession(t, inner, key[i:]), key[i:])
			}
		}
	})
}

func TestIterateCanChangeAndEndSessions(t *testing.T) {
	for option, pass := range map[string]func(string) string{
		"default": func(token string) string { return token },
		"HashTokenInStore": func(token string) string {
			sum := sha256.Sum256([]byte(token))
			return base64.RawURLEncoding.EncodeToString(sum[:])
		},
	} {
		withStore(t, func(t *testing.T, cluster *trivettest.Cluster, s *scsstore.Store) {
			expiry := time.Now().Add(time.Hour)
			require.NoError(t, s.Commit(pass("new"), []byte("ann"), expiry))
			putOld(t, cluster.Client(), pass("old"), "ann", expiry)
			all, err := s.All()
			require.NoError(t, err)
			for listed := range all {
				require.NoError(t, s.Commit(pass(listed), []byte("changed"), expiry))
			}
			require.Empty(t, findSession(t, s, pass(storedName(pass("new")))), option)
			require.Equal(t, "changedchanged", findSession(t, s, pass("new"))+findSession(t, s, pass("old")), option)
			require.NoError(t, s.Migrate(t.Context()))
			for listed := range all {
				require.NoError(t, s.Delete(pass(listed)))
			}
			require.Empty(t, findSession(t, s, pass("new"))+findSession(t, s, pass("old")), option)
		})
	}
}

func TestASessionEndsAtItsExpiry(t *testing.T) {
	withStore(t, func(t *testing.T, _ *trivettest.Cluster, s *scsstore.Store) {
		require.NoError(t, s.Commit("a", []byte("first"), time.Now().Add(time.Hour)))
		require.NoError(t, s.Commit("a", []byte("second"), time.Now().Add(5*time.Second)))
		require.NoError(t, s.Commit("b", []byte("late"), time.Now().Add(-time.Second)))
		require.Equal(t, "second", findSession(t, s, "a"))
		require.Empty(t, findSession(t, s, "b"))
		time.Sleep(6 * time.Second)
		require.Empty(t, findSession(t, s, "a"))
	})
}

func TestCommitDoesNotRecreateADeletedSession(t *testing.T) {
	withStore(t, func(t *testing.T, cluster *trivettest.Cluster, s *scsstore.Store) {
		_, err := cluster.Client().Put(t.Context(), "sessions2", []byte("unrelated"))
		require.NoError(t, err)
		for _, token := range []string{"a", "b"} {
			require.NoError(t, s.Commit(token, []byte("ann"), time.Now().Add(time.Minute)))
		}
		require.NoError(t, s.Delete("a"))
		require.NoError(t, s.Commit("a", []byte("ann"), time.Now().Add(time.Minute)))
		require.Empty(t, findSession(t, s, "a"))
		all, err := s.All()
		require.NoError(t, err)
		require.Equal(t, map[string][]byte{storedName("b"): []byte("ann")}, all)
	})
}

func TestMalformedTokenFindsNoSessionButAnOutageIsAnError(t *testing.T) {
	withStore(t, func(t *testing.T, cluster *trivettest.Cluster, s *scsstore.Store) {
		for _, token := range []string{"", "\x00\xff", "../x?y#z%", strings.Repeat("x", 1<<16)} {
			require.Empty(t, findSession(t, s, token))
			require.NoError(t, s.Delete(token))
		}
		cluster.Kill(0)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, _, err := s.FindCtx(ctx, "a")
		require.ErrorIs(t, err, client.ErrUnavailable)
	})
}

func TestStoresWithOverlappingPrefixesCannotReachEachOthersSessions(t *testing.T) {
	withStore(t, func(t *testing.T, cluster *trivettest.Cluster, outer *scsstore.Store) {
		token := "2" + strings.Repeat("x", 41) + "A" // scs could have generated it
		expiry := time.Now().Add(time.Hour)
		require.NoError(t, outer.Commit(token, []byte("outer"), expiry))
		for _, extension := range []string{"forum/", "forum:", "forum-", "2"} {
			inner := scsstore.New(cluster.Client(), "sessions/"+extension)
			require.NoError(t, inner.Commit(token, []byte("inner"), expiry))
			for s, alias := range map[*scsstore.Store]string{outer: extension + token, inner: token[1:]} {
				require.Empty(t, findSession(t, s, alias), extension)
				require.NoError(t, s.Delete(alias))
			}
			for s, data := range map[*scsstore.Store]string{outer: "outer", inner: "inner"} {
				all, err := s.All()
				require.NoError(t, err)
				require.Equal(t, map[string][]byte{storedName(token): []byte(data)}, all, extension)
			}
		}
	})
}

func TestAStoredKeyIsASessionUnlessAnotherStoreCouldOwnIt(t *testing.T) {
	withStore(t, func(t *testing.T, cluster *trivettest.Cluster, _ *scsstore.Store) {
		c := cluster.Client()
		own := []string{"short", "a/b", "#61", strings.Repeat("c0", 32), strings.Repeat("w/", 21) + "w="}
		foreign := []string{"go:" + strings.Repeat("w", 43), "django/" + strings.Repeat("w", 32), "go/#hex:61"}
		for _, prefix := range []string{"sessions/", "session-"} {
			s := scsstore.New(c, prefix)
			for _, token := range slices.Concat(own, foreign) {
				_, err := c.Put(t.Context(), prefix+token, []byte("data"))
				require.NoError(t, err)
				require.Equal(t, slices.Contains(own, token), findSession(t, s, token) != "", prefix+token)
			}
			all, err := s.All()
			require.NoError(t, err)
			require.ElementsMatch(t, own, slices.Collect(maps.Keys(all)))
		}
	})
}

func TestTokensOfOtherShapesAreStoredAndListed(t *testing.T) {
	withStore(t, func(t *testing.T, _ *trivettest.Cluster, s *scsstore.Store) {
		want := map[string][]byte{}
		for _, token := range []string{"a/b", "#hex:612f62", "a/" + strings.Repeat("w", 43), strings.Repeat("x", 512)} {
			want[storedName(token)] = []byte(token)
			require.NoError(t, s.Commit(token, []byte(token), time.Now().Add(time.Hour)))
			require.Equal(t, token, findSession(t, s, token))
		}
		all, err := s.All()
		require.NoError(t, err)
		require.Equal(t, want, all)
	})
}

func TestDeletingASessionSucceedsWhenTheStorageQuotaIsFull(t *testing.T) {
	withStore(t, func(t *testing.T, _ *trivettest.Cluster, s *scsstore.Store) {
		token := "a"
		for ; s.Commit(token, []byte("x"), time.Now().Add(time.Minute)) == nil; token += "a" {
			require.Less(t, len(token), 500)
		}
		for ; token != ""; token = token[1:] {
			require.NoError(t, s.Delete(token))
			require.Empty(t, findSession(t, s, token))
		}
	}, trivettest.Quota(8<<10))
}

func TestACommitSendsADurationAndAPastExpiryEndsTheSession(t *testing.T) {
	withStore(t, func(t *testing.T, cluster *trivettest.Cluster, s *scsstore.Store) {
		for left, want := range map[time.Duration]time.Duration{time.Second / 2: time.Second / 2, time.Hour: time.Hour, 1 << 62: 3650 * 24 * time.Hour} {
			require.NoError(t, s.Commit("a", []byte("ann"), time.Now().Add(time.Hour)))
			require.NoError(t, s.Commit("a", []byte("ann"), time.Now().Add(left)))
			touched, err := cluster.Client().Touch(t.Context(), "sessions/"+storedName("a"))
			require.NoError(t, err)
			require.Equal(t, want, touched.TTL)
		}
		require.NoError(t, s.Commit("b", []byte("bob"), time.Now().Add(time.Nanosecond)), "less than the shortest TTL is left")
		require.NoError(t, s.Commit("a", []byte("ann"), time.Now()))
		require.Empty(t, findSession(t, s, "a"))

		require.NoError(t, s.Delete("a"))
		require.NoError(t, s.Commit("a", []byte("ann"), time.Now()))
		require.NoError(t, s.Commit("a", []byte("ann"), time.Now().Add(time.Hour)))
		require.Empty(t, findSession(t, s, "a"), "an expired commit keeps the logout's marker")
	})
}
