package store

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"trivet/internal/access"
	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
	"trivet/store/internal/tokens"
)

// tokenHash is the hash of the n-th token of a test.
func tokenHash(n int) []byte {
	hash := sha256.Sum256(fmt.Appendf(nil, "token %d", n))
	return hash[:]
}

func tokenID(n int) uint64 { return access.IDOf(tokenHash(n)) }

func createToken(name string, n int, rules ...*trivetpb.AccessRule) *trivetpb.Command {
	return &trivetpb.Command{Command: &trivetpb.Command_TokenCreate{TokenCreate: &trivetpb.TokenCreate{
		Token: &trivetpb.APIToken{Hash: tokenHash(n), Name: name, Rules: rules},
	}}}
}

func createAdmin(n int) *trivetpb.Command {
	c := createToken("admin", n)
	c.GetTokenCreate().Token.Admin = true
	return c
}

func createJoin(n int, ttlMS uint64) *trivetpb.Command {
	c := createToken("join", n)
	c.GetTokenCreate().Token.Join, c.GetTokenCreate().TtlMs = true, ttlMS
	return c
}

func revokeToken(id uint64) *trivetpb.Command {
	return &trivetpb.Command{Command: &trivetpb.Command_TokenRevoke{TokenRevoke: &trivetpb.TokenRevoke{Id: id}}}
}

func useToken(id uint64, by string) *trivetpb.Command {
	return &trivetpb.Command{Command: &trivetpb.Command_TokenUse{TokenUse: &trivetpb.TokenUse{Id: id, By: []byte(by)}}}
}

func mayWrite(prefix string) *trivetpb.AccessRule {
	return &trivetpb.AccessRule{Kind: access.Keys, Prefix: []byte(prefix), Right: access.Write}
}

// by gives a command the n-th token.
func by(n int, c *trivetpb.Command) *trivetpb.Command {
	c.Token = tokenID(n)
	return c
}

// withTokens returns a store whose level has API tokens.
func withTokens(t testing.TB) *Store {
	s := New()
	apply(t, s, levelEntry(levels.Tokens))
	return s
}

// Only the log order matters: a write after its token's revocation fails, even within the same entry.
func TestCommandsAreRefusedAfterTheirAPITokenIsRevoked(t *testing.T) {
	s := withTokens(t)
	fine(t, s, 1000, createToken("svc", 1, mayWrite("app/")), by(1, opCommand(putOp("app/a", "1"))))
	results := apply(t, s, &trivetpb.Entry{ClockMs: 1001, Commands: []*trivetpb.Command{
		by(1, opCommand(putOp("app/a", "2"))), revokeToken(tokenID(1)), by(1, opCommand(putOp("app/a", "3"))), by(1, opCommand(getOp("app/a"))),
	}})
	require.Nil(t, results[0].Problem)
	require.Equal(t, trivetpb.Code_UNAUTHENTICATED, results[2].Problem.GetCode())
	require.Equal(t, trivetpb.Code_UNAUTHENTICATED, results[3].Problem.GetCode())
	item, _, _ := s.Get([]byte("app/a"))
	require.Equal(t, "2", string(item.Value))
	require.Nil(t, s.APITokens().Find(tokenID(1)))
	for _, c := range []*trivetpb.Command{
		opCommand(addOp("app/n", 1)), grant(1000), acquire("app/l", "", 1000, 0), openSession(1000, false), createToken("x", 2), putPool("b", 1),
	} {
		refused(t, s, 1001, trivetpb.Code_UNAUTHENTICATED, by(1, c))
	}
	refused(t, s, 1001, trivetpb.Code_NOT_FOUND, revokeToken(tokenID(1)))
}

func TestTokensExpireAtTheirDeadline(t *testing.T) {
	s := withTokens(t)
	c := createToken("svc", 1, mayWrite(""))
	c.GetTokenCreate().TtlMs = 5000
	fine(t, s, 1000, c)
	require.EqualValues(t, 6000, s.APITokens().Find(tokenID(1)).DeadlineMs)
	next, _ := s.NextDeadline()
	require.EqualValues(t, 6000, next)
	fine(t, s, 5999, expire(), by(1, opCommand(putOp("a", ""))))
	refused(t, s, 6000, trivetpb.Code_UNAUTHENTICATED, expire(), by(1, opCommand(putOp("a", ""))))
	require.True(t, s.APITokens().Ever())
}

// A retry of an applied write gets the cached result: it changes nothing, and its sender must learn the
// outcome.
func TestRetryAfterTokenRevocationGetsTheCachedResult(t *testing.T) {
	s := withTokens(t)
	session := fine(t, s, 1000, createToken("svc", 1, mayWrite("")), by(1, openSession(9000, false))).GetSession().Session
	write := func() *trivetpb.Command { return by(1, in(opCommand(addOp("n", 1)), session, 1, 0)) }
	keyed := func() *trivetpb.Command { return by(1, under(opCommand(addOp("n", 1)), "key", "add")) }
	fine(t, s, 1000, write(), keyed(), revokeToken(tokenID(1)))
	for _, c := range []*trivetpb.Command{write(), keyed()} {
		again := at(t, s, 1001, c)
		require.True(t, again.Replayed)
		require.Nil(t, again.Problem)
	}
	item, _, _ := s.Get([]byte("n"))
	require.Equal(t, "2", string(item.Value))
	refused(t, s, 1001, trivetpb.Code_UNAUTHENTICATED, by(1, in(opCommand(addOp("n", 1)), session, 2, 0)))
}

// A command in flight when its token was revoked neither renews its session nor drops cached results.
func TestRevokedTokenDoesNotRenewSession(t *testing.T) {
	s := withTokens(t)
	session := fine(t, s, 1000, createToken("svc", 1, mayWrite("")), createToken("svc", 2, mayWrite("")), by(1, openSession(9000, false))).GetSession().Session
	fine(t, s, 1000, by(1, in(opCommand(addOp("n", 1)), session, 1, 0)), revokeToken(tokenID(1)))
	refused(t, s, 5000, trivetpb.Code_UNAUTHENTICATED, by(1, in(opCommand(addOp("n", 1)), session, 3, 2)))
	require.True(t, fine(t, s, 5000, by(1, in(opCommand(addOp("n", 1)), session, 1, 0))).Replayed)
	next, _ := s.NextDeadline()
	require.EqualValues(t, 10_000, next)
	require.True(t, fine(t, s, 5000, by(2, in(opCommand(addOp("n", 1)), session, 1, 0))).Replayed, "the answer was forgotten")
}

// What a token creates belongs to its name. Other tokens of that name may use it, and other names may not.
func TestLeasesAndSessionsBelongToTokenName(t *testing.T) {
	s := withTokens(t)
	fine(t, s, 1000, createToken("svc", 1, mayWrite("")), createToken("svc", 2, mayWrite("")), createToken("other", 3, mayWrite("")), createAdmin(4))
	lease := fine(t, s, 1000, by(1, grant(9000))).GetLease().Lease
	session := fine(t, s, 1000, by(1, openSession(9000, false))).GetSession().Session
	for what, c := range map[string]func() *trivetpb.Command{
		"renew":     func() *trivetpb.Command { return keepAlive(lease) },
		"attach":    func() *trivetpb.Command { return opCommand(leasePut("k", "", lease)) },
		"in a txn":  func() *trivetpb.Command { return opCommand(txnOp(getOp("a"), leasePut("k", "", lease))) },
		"session":   func() *trivetpb.Command { return keepSession(session) },
		"a write":   func() *trivetpb.Command { return in(opCommand(putOp("k", "")), session, uint64(s.Index())+1, 0) },
		"end it":    func() *trivetpb.Command { return revoke(lease) },
		"close it":  func() *trivetpb.Command { return closeSession(session) },
		"no token":  func() *trivetpb.Command { return keepAlive(lease) },
		"an answer": func() *trivetpb.Command { return in(opCommand(getOp("k")), session, 1, 0) },
	} {
		if what == "no token" {
			continue
		}
		r := at(t, s, 1001, by(3, c()))
		require.Equal(t, trivetpb.Code_PERMISSION_DENIED, r.Problem.GetCode(), what)
		require.Contains(t, r.Problem.Detail, "lacks: ownership of", what)
	}
	fine(t, s, 1002, by(2, keepAlive(lease)), by(4, keepAlive(lease)), keepAlive(lease), by(2, keepSession(session)))
	// Within an entry the session lookup is cached, but its owner is still checked.
	results := apply(t, s, &trivetpb.Entry{ClockMs: 1003, Commands: []*trivetpb.Command{
		by(1, in(opCommand(putOp("k", "1")), session, 100, 0)), by(3, in(opCommand(putOp("k", "2")), session, 101, 0)),
	}})
	require.Nil(t, results[0].Problem)
	require.Equal(t, trivetpb.Code_PERMISSION_DENIED, results[1].Problem.GetCode())

	// Another name neither sees an idempotency key's result, nor has its own write treated as a duplicate.
	keyed := func(n int) *trivetpb.Command { return by(n, under(opCommand(addOp("n", 1)), "key", "add")) }
	require.True(t, fine(t, s, 1003, keyed(1), keyed(2)).Replayed)
	require.Equal(t, trivetpb.Code_IDEMPOTENCY_KEY_REUSED, at(t, s, 1003, keyed(3)).Problem.GetCode())

	// The lease of a lock, an instance or a key with a TTL requires write permission for that object.
	lock := fine(t, s, 1004, acquire("l", "", 9000, 0)).GetLock().Holder.Lease
	fine(t, s, 1004, putPool("b", 1))
	instance := fine(t, s, 1004, join("b", "one", "h:1")).GetPool().Lease
	fine(t, s, 1004, opCommand(ttlPut("t", "", 9000)), createToken("keys", 5, mayWrite("u")))
	item, _, _ := s.Get([]byte("t"))
	for _, id := range []uint64{lock, instance, item.Lease} {
		refused(t, s, 1004, trivetpb.Code_PERMISSION_DENIED, by(5, keepAlive(id)))
	}
	fine(t, s, 1005, by(3, keepAlive(item.Lease)))
}

// Revoking a lease deletes its keys, so it needs write permission for them, even if the lease predates tokens
// and anyone may use it.
func TestRevokingUnownedLeaseNeedsPermissionForItsKeys(t *testing.T) {
	s := withTokens(t)
	lease := fine(t, s, 0, grant(9000)).GetLease().Lease
	fine(t, s, 0, opCommand(leasePut("a/1", "", lease)), createToken("reader", 1, mayWrite("b/")), createToken("writer", 2, mayWrite("a/")))
	refused(t, s, 0, trivetpb.Code_PERMISSION_DENIED, by(1, revoke(lease)))
	fine(t, s, 0, by(1, keepAlive(lease)), by(2, revoke(lease)))
}

// All callers' writes go through the members' sessions. A caller that names one gets none of its cached
// results, and cannot close it.
func TestClientsCannotReadOrCloseAMembersSession(t *testing.T) {
	const afterCallers = 1<<53 - 1 // as in raftnode/internal/groupcommit/identity.go
	s := withTokens(t)
	fine(t, s, 0, createToken("svc", 1, mayWrite("secret/")), createToken("other", 2), opCommand(putOp("secret/a", "old")))
	session := fine(t, s, 0, openSession(9000, true)).GetSession().Session
	read := func() *trivetpb.Command { return opCommand(txnOp(getOp("secret/a"), putOp("secret/b", ""))) }
	fine(t, s, 0, by(1, in(read(), session, afterCallers+1, afterCallers)))
	for _, seq := range []uint64{1, 2, afterCallers} {
		r := at(t, s, 0, by(2, in(read(), session, seq, seq-1)))
		require.Equal(t, trivetpb.Code_BAD_REQUEST, r.Problem.GetCode())
		require.Nil(t, r.Result)
	}
	refused(t, s, 0, trivetpb.Code_PERMISSION_DENIED, by(2, closeSession(session)))
	require.True(t, fine(t, s, 0, by(1, in(read(), session, afterCallers+1, afterCallers))).Replayed)
}

func TestTokenCreateIsIdempotentAndValidated(t *testing.T) {
	s := withTokens(t)
	first := func(n int) *trivetpb.Command {
		c := createAdmin(n)
		c.GetTokenCreate().First = true
		return c
	}
	made := fine(t, s, 1000, first(1)).GetToken().Token
	require.Equal(t, tokenID(1), made.Id)
	require.EqualValues(t, 1000, made.CreatedMs)
	fine(t, s, 2000, first(1))                                                      // a retry
	refused(t, s, 2000, trivetpb.Code_PRECONDITION_FAILED, createToken("admin", 1)) // the same secret with fewer permissions
	refused(t, s, 2000, trivetpb.Code_PRECONDITION_FAILED, first(2))
	fine(t, s, 2000, revokeToken(tokenID(1)))
	refused(t, s, 2000, trivetpb.Code_PRECONDITION_FAILED, first(1)) // First still fails
	refused(t, s, 2000, trivetpb.Code_PRECONDITION_FAILED, createToken("a", 3), createToken("b", 3))

	old := New()
	apply(t, old, levelEntry(levels.Tokens-1))
	refused(t, old, 0, trivetpb.Code_BAD_REQUEST, createToken("a", 1))

	for want, change := range map[string]func(*trivetpb.TokenCreate){
		"a SHA-256":               func(c *trivetpb.TokenCreate) { c.Token.Hash = c.Token.Hash[1:] },
		"name must have 1 to 128": func(c *trivetpb.TokenCreate) { c.Token.Name = "" },
		"without control":         func(c *trivetpb.TokenCreate) { c.Token.Name = "a\x1b[31m" },
		"of UTF-8":                func(c *trivetpb.TokenCreate) { c.Token.Name = "\xff" },
		"an ID or timestamps":     func(c *trivetpb.TokenCreate) { c.Token.Id = 1 },
		"two rules":               func(c *trivetpb.TokenCreate) { c.Token.Rules = append(c.Token.Rules, mayWrite("a"), mayWrite("a")) },
		"the limit is 4096": func(c *trivetpb.TokenCreate) {
			c.Token.Rules = append(c.Token.Rules, mayWrite(strings.Repeat("a", 5000)))
		},
		"needs a ttl":                   func(c *trivetpb.TokenCreate) { c.Token.Join = true },
		"cannot have other permissions": func(c *trivetpb.TokenCreate) { c.Token.Join, c.Token.Admin, c.TtlMs = true, true, 1000 },
		"the ttl is 1 ms":               func(c *trivetpb.TokenCreate) { c.TtlMs = 1 },
		"the token is missing":          func(c *trivetpb.TokenCreate) { c.Token = nil },
		"has 65 rules; the limit is": func(c *trivetpb.TokenCreate) {
			for i := range 65 {
				c.Token.Rules = append(c.Token.Rules, mayWrite(fmt.Sprint(i)))
			}
		},
	} {
		c := createToken("name", 9)
		change(c.GetTokenCreate())
		require.Contains(t, CheckCommand(c, Limits{}).GetDetail(), want)
		require.Contains(t, refused(t, s, 2000, trivetpb.Code_BAD_REQUEST, c).Detail, want)
	}
}

func TestJoinTokenAdmitsOnlyOneMember(t *testing.T) {
	s := withTokens(t)
	fine(t, s, 0, createJoin(1, 5000), createToken("svc", 2, mayWrite("")))
	refused(t, s, 0, trivetpb.Code_UNAUTHENTICATED, useToken(tokenID(2), "n4"))
	fine(t, s, 0, useToken(tokenID(1), "n4"))
	fine(t, s, 1, useToken(tokenID(1), "n4"))
	require.Contains(t, refused(t, s, 1, trivetpb.Code_UNAUTHENTICATED, useToken(tokenID(1), "n5")).Detail, "was used")
	refused(t, s, 1, trivetpb.Code_PERMISSION_DENIED, by(1, opCommand(putOp("a", ""))))
	refused(t, s, 5000, trivetpb.Code_UNAUTHENTICATED, expire(), useToken(tokenID(1), "n4"))
}

// fullTokens returns a store that uses every snapshot field of API tokens.
func fullTokens(t testing.TB) *Store {
	s := withTokens(t)
	svc := createToken("svc", 2, mayWrite("app/"),
		&trivetpb.AccessRule{Kind: access.Locks, Prefix: []byte("app/"), Right: access.Read}, &trivetpb.AccessRule{Kind: access.Pools})
	svc.GetTokenCreate().Token.Metrics, svc.GetTokenCreate().TtlMs = true, 60_000
	fine(t, s, 10, seedMarker(7), createAdmin(1), svc, createJoin(3, 5000), useToken(tokenID(3), "n4"), createToken("gone", 4), revokeToken(tokenID(4)))
	lease := fine(t, s, 20, by(2, grant(5000))).GetLease().Lease
	fine(t, s, 30, by(2, opCommand(leasePut("app/a", "1", lease))), by(2, openSession(9000, false)), by(2, under(opCommand(addOp("app/n", 1)), "key", "add")))
	return s
}

// TestGoldenSnapshotOfFormat5 is TestGoldenSnapshot for a state with API tokens.
func TestGoldenSnapshotOfFormat5(t *testing.T) {
	s := fullTokens(t)
	records := golden(t, "records5.golden", rawRecords(t, view(t, s, 0)))
	file := golden(t, "snapshot5.golden", snapshotOf(t, s).Bytes())
	require.Equal(t, records, rawRecords(t, view(t, s, 0)))
	old := New()
	require.NoError(t, old.Restore(bytes.NewReader(file)))
	require.Equal(t, s.Stats(), old.Stats())
	require.Equal(t, records, rawRecords(t, view(t, old, 0)))
	requireSound(t, old, false)
	require.EqualValues(t, 5, file[8])
	require.Equal(t, len(slices.Collect(s.APITokens().All())), len(slices.Collect(old.APITokens().All())))
	refused(t, restored(t, s), 5030, trivetpb.Code_UNAUTHENTICATED, expire(), useToken(tokenID(3), "n4"))
}

// A backup must not change permissions.
func TestRestoreKeepsTheCurrentAPITokensAndIgnoresThoseInTheBackup(t *testing.T) {
	file := snapshotOf(t, fullTokens(t)).Bytes()
	s := withTokens(t)
	c := createAdmin(8)
	c.GetTokenCreate().TtlMs = 50_000
	fine(t, s, 100, c)
	before := s.APITokens().Find(tokenID(8))
	fine(t, s, 200, by(8, restoreChunk(1, 0, file)), by(8, restoreCommit(1, uint64(len(file)))), by(8, opCommand(putOp("k", ""))))
	require.Nil(t, s.APITokens().Find(tokenID(1)))
	require.Equal(t, before.APIToken, s.APITokens().Find(tokenID(8)).APIToken)
	item, ok, _ := s.Get([]byte("app/a"))
	require.True(t, ok && item.Lease != 0)
	restored(t, s)
	refused(t, s, 50_100, trivetpb.Code_UNAUTHENTICATED, expire(), by(8, opCommand(putOp("k", ""))))
}

// The tokens that a reader finds are at least as new as the state that it has seen.
func TestReadersSeeRevocationBeforeLaterWrites(t *testing.T) {
	s := withTokens(t)
	fine(t, s, 0, createToken("svc", 1, mayWrite("")))
	done := make(chan struct{})
	go func() {
		defer close(done)
		for range 2000 {
			item, ok, _ := s.Get([]byte("after"))
			if found := s.APITokens().Find(tokenID(1)); ok && found != nil {
				t.Errorf("%q is there, and the token that was revoked before", item.Key)
				return
			}
		}
	}()
	fine(t, s, 1, revokeToken(tokenID(1)), opCommand(putOp("after", "")))
	<-done
}

// Watchers take no lock, so they can see an event while its entry is still being applied.
func TestWatchersSeeRevocationBeforeLaterWrites(t *testing.T) {
	for range 500 {
		s := withTokens(t)
		fine(t, s, 0, createToken("svc", 1, mayWrite("")))
		w, err := s.Watch(PrefixRange(nil), 0)
		require.NoError(t, err)
		done := make(chan bool)
		go func() {
			for {
				if f, _ := w.Next(); f != nil {
					done <- s.APITokens().Find(tokenID(1)) == nil
					return
				}
			}
		}()
		commands := []*trivetpb.Command{revokeToken(tokenID(1))}
		for i := range 50 {
			commands = append(commands, opCommand(putOp(fmt.Sprint(i), "")))
		}
		apply(t, s, &trivetpb.Entry{Commands: commands})
		require.True(t, <-done, "there is an event, and the token that was revoked before")
		w.Close()
	}
}

// Random commands from several tokens are compared with a model of the permissions at each log position.
func TestTokenPermissionsFollowLogOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := New()
		index := uint64(0)
		do := func(commands ...*trivetpb.Command) []*trivetpb.Result {
			index++
			r, err := s.Apply(index, &trivetpb.Entry{ClockMs: index, Commands: commands})
			require.NoError(t, err)
			requireSound(t, s, true)
			return r
		}
		do(levelEntry(levels.Tokens).Commands...)
		prefixes := []string{"a", "b", "ab"}
		alive := map[int]string{} // token → the prefix that it may write
		made := 0
		for range 30 {
			var commands []*trivetpb.Command
			var allowed []bool
			for range rapid.IntRange(1, 4).Draw(t, "commands") {
				n := rapid.IntRange(0, made+1).Draw(t, "token")
				switch _, ok := alive[n]; rapid.IntRange(0, 5).Draw(t, "what") {
				case 0:
					made++
					alive[made] = rapid.SampledFrom(prefixes).Draw(t, "prefix")
					commands, allowed = append(commands, createToken("svc", made, mayWrite(alive[made]))), append(allowed, true)
				case 1:
					commands, allowed = append(commands, revokeToken(tokenID(n))), append(allowed, ok)
					delete(alive, n)
				default:
					key := rapid.SampledFrom([]string{"a", "abc", "b", "c"}).Draw(t, "key")
					commands = append(commands, by(n, opCommand(txnOp(getOp(key), putOp(key, fmt.Sprint(index))))))
					allowed = append(allowed, ok && strings.HasPrefix(key, alive[n]))
				}
			}
			for i, r := range do(commands...) {
				require.Equal(t, allowed[i], r.Problem == nil, "%v: %v", commands[i], r.Problem)
			}
		}
	})
}

func bindToken(name, identity string) *trivetpb.Command {
	c := createToken(name, 1, mayWrite(""))
	c.GetTokenCreate().Token.Certificate, c.GetTokenCreate().Token.Hash = identity, access.IdentityHash(identity)
	return c
}

func withBinding(t testing.TB) *Store {
	s := New()
	apply(t, s, levelEntry(levels.Certificates))
	fine(t, s, 0, bindToken("web", "CN=web"))
	return s
}

func TestCertificateBindingsNeedTheirFeatureLevelAndAValidIdentity(t *testing.T) {
	s := withTokens(t)
	refused(t, s, 0, trivetpb.Code_BAD_REQUEST, bindToken("web", "CN=web"))
	apply(t, s, levelEntry(levels.Certificates))
	id := fine(t, s, 0, bindToken("web", "CN=web"), bindToken("web", "CN=web")).GetToken().Token.Id
	refused(t, s, 0, trivetpb.Code_PRECONDITION_FAILED, bindToken("other", "CN=web"))

	withSecret := bindToken("db", "CN=db")
	withSecret.GetTokenCreate().Token.Hash = tokenHash(1)
	for _, c := range []*trivetpb.Command{withSecret, bindToken("db", "db"), bindToken("db", "CN="), bindToken("db", "O=db"), bindToken("db", "CN=\n")} {
		refused(t, s, 0, trivetpb.Code_BAD_REQUEST, c)
	}
	require.Equal(t, "CN=web", restored(t, s).APITokens().Find(id).Certificate)
}

func TestCertificateBindingsAreRenewedAndReplacedInPlace(t *testing.T) {
	s := withBinding(t)
	bind := func(name string, ttlMS uint64, metrics, replace bool) *trivetpb.Command {
		c := bindToken(name, "CN=web")
		create := c.GetTokenCreate()
		create.TtlMs, create.Token.Metrics, create.Replace = ttlMS, metrics, replace
		return c
	}
	bound := func() *access.Token {
		return restored(t, s).APITokens().Find(access.IDOf(access.IdentityHash("CN=web")))
	}
	fine(t, s, 0, bind("web", 5000, false, false))
	require.Zero(t, bound().DeadlineMs, "older log entries replay as before")
	refused(t, s, 0, trivetpb.Code_BAD_REQUEST, bind("web", 0, true, true))

	apply(t, s, levelEntry(levels.Rebind))
	fine(t, s, 0, bind("web", 5000, false, false))
	fine(t, s, 4000, bind("web", 5000, false, false))
	fine(t, s, 4000, bind("web", 0, false, false))
	next, _ := s.NextDeadline()
	require.Equal(t, []uint64{9000, 9000}, []uint64{bound().DeadlineMs, next})

	refused(t, s, 4000, trivetpb.Code_PRECONDITION_FAILED, bind("web", 0, true, false))
	refused(t, s, 4000, trivetpb.Code_PRECONDITION_FAILED, bind("other", 0, true, true))
	fine(t, s, 4000, bind("web", 0, true, true))
	require.True(t, bound().Metrics)
	require.Zero(t, bound().DeadlineMs)
}

func TestOneTokenTooManyIsRefusedFinally(t *testing.T) {
	for level, code := range map[uint64]trivetpb.Code{levels.TokenLimit - 1: trivetpb.Code_OVERLOADED, levels.TokenLimit: trivetpb.Code_QUOTA_EXCEEDED} {
		s := storeAt(t, level)
		commands := make([]*trivetpb.Command, tokens.Max)
		for n := range commands {
			commands[n] = createToken("name", n)
		}
		fine(t, s, 0, commands...)
		refused(t, s, 0, code, createToken("name", tokens.Max))
	}
}
