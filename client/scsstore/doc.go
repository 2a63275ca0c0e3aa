// Package scsstore keeps the sessions of github.com/alexedwards/scs/v2 in Trivet. It does not import scs.
//
//	sessions := scs.New()
//	sessions.Store = scsstore.New(c, "sessions/")
//
// A session is one key, which expires when the session does. The key contains a SHA-256 hash of the token, so nothing
// in the cluster works as a cookie. Loading a session is one linearizable read, so a logout takes effect on all
// instances at once. An unavailable cluster is an error, not a missing session.
//
// scs does not tell a store whether a commit creates a session or updates one. So Delete leaves an empty value
// for an hour, during which commits to that token have no effect: a request that was running at the logout cannot
// bring the session back. Such a request can still call RenewToken, which the store cannot tell from a login.
//
// With an IdleTimeout, scs commits on every request.
package scsstore
