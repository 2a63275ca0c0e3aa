package request

import (
	"trivet/httpapi/internal/strictjson"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
)

// The indexes in memberFields.
const (
	memberID = iota
	memberPeer
	memberRole
	memberIncarnation
	memberTo
)

var memberFields = []string{memberID: "id", memberPeer: "peer", memberRole: "role", memberIncarnation: "incarnation", memberTo: "to"}

// memberDocument holds the decoded fields.
type memberDocument struct {
	raftnode.NewMember
	to string
}

// NewMember decodes a member to add. Package raftnode validates its ID and address.
func NewMember(body Body) (raftnode.NewMember, *trivetpb.Problem) {
	var v memberDocument
	_, p := body.decode(SmallDocumentBytes, v.form().only(strictjson.Fields(memberID, memberPeer, memberRole, memberIncarnation), strictjson.Fields(memberID, memberPeer)))
	return v.NewMember, p
}

// Transfer decodes the ID of the next leader, which is empty if any voter will do.
func Transfer(body Body) (string, *trivetpb.Problem) {
	var v memberDocument
	_, p := body.decode(SmallDocumentBytes, v.form().only(strictjson.Fields(memberTo), 0))
	return v.to, p
}

// form returns the form that decodes into v.
func (v *memberDocument) form() form {
	return form{fields: memberFields, read: func(d *decoder, place int) (err *strictjson.Error) {
		switch place {
		case memberID:
			v.ID, err = d.Text()
		case memberPeer:
			v.Peer, err = d.Text()
		case memberIncarnation:
			v.Incarnation, err = d.Text()
		case memberTo:
			v.to, err = d.Text()
		case memberRole:
			var role string
			if role, err = d.Text(); err != nil {
				return err
			}
			switch role {
			case "voter":
			case "replica":
				v.Replica = true
			default:
				return d.Fail(`must be "voter" or "replica"`)
			}
		}
		return err
	}}
}

// joinBytes is the maximum body size of a join request.
const joinBytes = 16 << 10

// The indexes in joinFields.
const (
	joinID = iota
	joinRole
	joinMember
	joinAPI
)

var joinFields = []string{joinID: "id", joinRole: "role", joinMember: "member", joinAPI: "api"}

// Joiner holds a new member's ID and role, and its certificate requests for the peer and API ports.
type Joiner struct {
	ID          string
	Voter       bool
	Member, API []byte
}

// Join decodes the certificate requests of a new member.
func Join(body Body) (Joiner, *trivetpb.Problem) {
	r := Joiner{Voter: true}
	_, p := body.decode(joinBytes, form{joinFields, strictjson.Fields(joinID, joinMember, joinAPI), func(d *decoder, place int) (err *strictjson.Error) {
		switch place {
		case joinID:
			r.ID, err = d.Text()
		case joinRole:
			var voter bool
			voter, err = named(d, map[string]bool{"voter": true, "replica": false}, "voter or replica")
			r.Voter = voter
		case joinMember:
			r.Member, err = d.bytes(fieldValue64)
		case joinAPI:
			r.API, err = d.bytes(fieldValue64)
		}
		return err
	}})
	return r, p
}
