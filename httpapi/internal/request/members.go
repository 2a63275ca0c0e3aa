package request

import (
	"trivet/internal/apijson"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
)

// NewMember decodes a member to add. Package raftnode validates its ID and address.
func NewMember(body Body) (raftnode.NewMember, *trivetpb.Problem) {
	var doc struct {
		apijson.NewMember
		To *onlyNull `json:"to"`
	}
	v := body.unmarshal(SmallDocumentBytes, &doc)
	m := raftnode.NewMember{ID: apijson.Value(doc.ID), Peer: apijson.Value(doc.Peer), Replica: v.isReplica(doc.Role), Incarnation: doc.Incarnation}
	v.require("id", doc.ID != nil)
	v.require("peer", doc.Peer != nil)
	return m, v.problem
}

func (v *validator) isReplica(role *string) bool {
	v.check(role == nil || *role == "voter" || *role == "replica", `role: must be "voter" or "replica"`)
	return apijson.Value(role) == "replica"
}

// Transfer decodes the ID of the next leader, which is empty if any voter will do.
func Transfer(body Body) (string, *trivetpb.Problem) {
	var doc struct {
		apijson.Transfer
		ID          *onlyNull `json:"id"`
		Peer        *onlyNull `json:"peer"`
		Role        *onlyNull `json:"role"`
		Incarnation *onlyNull `json:"incarnation"`
	}
	v := body.unmarshal(SmallDocumentBytes, &doc)
	return doc.To, v.problem
}

// joinBytes is the maximum body size of a join request.
const joinBytes = 16 << 10

// Joiner holds a new member's ID and role, and its certificate requests for the peer and API ports.
type Joiner struct {
	ID          string
	Voter       bool
	Member, API []byte
}

// Join decodes the certificate requests of a new member.
func Join(body Body) (Joiner, *trivetpb.Problem) {
	var doc apijson.JoinRequest
	v := body.unmarshal(joinBytes, &doc)
	joiner := Joiner{ID: apijson.Value(doc.ID), Voter: !v.isReplica(doc.Role), Member: doc.Member, API: doc.API}
	v.require("id", doc.ID != nil)
	v.require("member", doc.Member != nil)
	v.require("api", doc.API != nil)
	return joiner, v.problem
}
