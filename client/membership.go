package client

import (
	"context"
	"net/http"
	"net/url"
	"strconv"

	"trivet/internal/apijson"
)

// The calls that add, remove, promote and demote members are declarative: they succeed if the membership is
// already as requested, so they are safe to retry. They return ErrMemberConflict if the current membership does
// not allow the change.

// AddedMember is the result of AddMember.
type AddedMember struct {
	// Role is "voter" or "replica".
	Role string
	// CatchingUp reports whether the member has yet to be promoted to voter. A member that was
	// started as a voter requests the promotion itself.
	CatchingUp bool
	// Changed reports whether the call changed the membership. Here and in the other membership calls, it can
	// be false if the change was made by an attempt whose response was lost.
	Changed bool
}

// AddMember adds a member with the peer address HOST:PORT and the role "voter" or "replica". A
// voter is added as a replica and promoted if it catches up before the call times out. A member
// started with --join makes this request itself.
func (c *Client) AddMember(ctx context.Context, id, peer, role string) (AddedMember, error) {
	var doc apijson.MemberAdded
	body := apijson.NewMember{ID: &id, Peer: &peer, Role: &role}
	err := c.changeMembers(ctx, "add member "+strconv.Quote(id), http.MethodPost, membersPath, body, &doc)
	return AddedMember{Role: doc.Role, CatchingUp: doc.CatchingUp, Changed: doc.Changed}, err
}

// RemoveMember removes a member, which may be the leader, and reports whether it was in the
// cluster. The removed member shuts down.
func (c *Client) RemoveMember(ctx context.Context, id string) (bool, error) {
	return c.changeMember(ctx, "remove member ", http.MethodDelete, id, "")
}

// PromoteMember promotes a replica to voter once it has caught up, and reports whether the role
// changed.
func (c *Client) PromoteMember(ctx context.Context, id string) (bool, error) {
	return c.changeMember(ctx, "promote member ", http.MethodPost, id, "/promote")
}

// DemoteMember demotes a voter to replica and reports whether the role changed.
func (c *Client) DemoteMember(ctx context.Context, id string) (bool, error) {
	return c.changeMember(ctx, "demote member ", http.MethodPost, id, "/demote")
}

// TransferLeadership transfers leadership to the given voter, or to the most suitable one if the ID
// is empty. It returns the new leader's ID, or "" if that is not yet known. If a response is lost,
// the call is repeated, and without an ID it may then transfer leadership twice.
func (c *Client) TransferLeadership(ctx context.Context, to string) (leader string, err error) {
	var doc apijson.Transferred
	err = c.changeMembers(ctx, "transfer leadership", http.MethodPost, transferPath, apijson.Transfer{To: to}, &doc)
	return doc.Leader, err
}

func (c *Client) changeMember(ctx context.Context, what, method, id, suffix string) (changed bool, err error) {
	var doc apijson.MemberChanged
	err = c.changeMembers(ctx, what+strconv.Quote(id), method, membersPath+"/"+url.PathEscape(id)+suffix, nil, &doc)
	return doc.Changed, err
}

func (c *Client) changeMembers(ctx context.Context, op, method, path string, body, into any) error {
	r := &request{
		op: op, method: method, path: path, write: true, idempotent: true,
		// A new voter must catch up first, which can be slow.
		nodeTimeout: maxServerTimeout, checkInterval: maxCheckPause,
		decode: func(a *response) error { return decodeJSON(a, into) },
	}
	if body != nil {
		r.setJSON(body)
	}
	return c.do(ctx, r)
}
