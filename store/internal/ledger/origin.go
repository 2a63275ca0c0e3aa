package ledger

import (
	"trivet/internal/access"
	"trivet/store/internal/levels"
	"trivet/store/internal/validate"
)

// MaxNameBytes limits the name of a token. It must never change.
const MaxNameBytes = 128

// Origin says who sent the current command.
type Origin struct {
	// Caller is nil if the command has no token, or if the token does not exist or was revoked.
	Caller *access.Token
	// Account is the token name that the command is charged to; empty below levels.Fair.
	Account string
}

// OwnerName returns the token name that owns the leases and sessions that the current command creates.
func (o *Origin) OwnerName() string {
	if o.Caller == nil {
		return ""
	}
	return o.Caller.Name
}

// ValidOwner reports whether a lease, session or idempotency key of a snapshot may have this owner.
func (st *State) ValidOwner(owner string) bool {
	return owner == "" || st.Settings.Level >= levels.Tokens && len(owner) <= MaxNameBytes && validate.IsPlainText(owner)
}

// ValidAccount is ValidOwner for objects that have an owner only from levels.Fair on.
func (st *State) ValidAccount(name string) bool {
	return name == "" || st.Settings.Level >= levels.Fair && st.ValidOwner(name)
}
