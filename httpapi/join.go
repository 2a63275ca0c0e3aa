package httpapi

import (
	"encoding/pem"
	"errors"
	"log/slog"
	"net/http"

	"trivet/httpapi/internal/request"
	"trivet/internal/apijson"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
)

// Authority signs the certificates of new members with the cluster's CA key, which only voters
// hold.
type Authority interface {
	// Certificate returns the CA's certificate in DER.
	Certificate() []byte
	// Admit signs the certificates of a new member. The error is ErrNoAuthority if this member does not
	// have the key.
	Admit(AdmitRequest) (Admission, error)
}

// AdmitRequest holds a new member's DER-encoded PKCS #10 requests.
type AdmitRequest struct {
	ID string
	// Voter is set if the member will vote, and therefore receives the CA key.
	Voter bool
	// Member is the request for the peer certificate, and API for the API certificate.
	Member, API []byte
}

// Admission holds the DER-encoded certificates and, for a voter, the CA key in PKCS #8 form.
type Admission struct{ Member, API, CAKey []byte }

// ErrNoAuthority means that this member does not have the CA key.
var ErrNoAuthority = errors.New("httpapi: this member does not have the key of the cluster's CA")

// getCA serves GET /v1/ca: the CA certificate. A client that does not trust it yet must verify its fingerprint.
func (s *Server) getCA(c *call) *trivetpb.Problem {
	if p := request.NoPrecondition(c.r.Header); p != nil {
		return p
	}
	if s.cfg.Authority == nil {
		return &trivetpb.Problem{Code: trivetpb.Code_NOT_FOUND, Detail: "this member runs without certificates"}
	}
	c.respond(http.StatusOK, "application/x-pem-file", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.cfg.Authority.Certificate()}))
	return nil
}

// join serves POST /v1/join, which issues certificates to the holder of a join token. The new member then adds
// itself with the same token (POST /v1/cluster/members).
func (s *Server) join(c *call) *trivetpb.Problem {
	if s.cfg.Authority == nil {
		return &trivetpb.Problem{Code: trivetpb.Code_NOT_FOUND, Detail: "this member runs without certificates, so joining needs none: omit --join-token-file"}
	}
	r, p := request.Join(c.readJSON)
	if p != nil {
		return p
	}
	c.audit().describe(slog.String("id", r.ID), slog.String("role", roleName(r.Voter)))
	if err := raftnode.CheckID(r.ID); err != nil {
		return request.Invalid("%v", err)
	}
	// A certificate for an existing member's ID would allow impersonating it.
	cluster, err := s.node.Cluster(c.begin())
	if err != nil {
		return s.problemOf(err, false)
	}
	for _, m := range cluster.Members {
		if m.ID == r.ID {
			return &trivetpb.Problem{Code: trivetpb.Code_MEMBER_CONFLICT, Detail: "there is a member " + r.ID + " already: choose another id, or remove it first with trivet cluster remove"}
		}
	}
	admission, err := s.cfg.Authority.Admit(AdmitRequest(r))
	switch {
	case errors.Is(err, ErrNoAuthority):
		return &trivetpb.Problem{Code: trivetpb.Code_WRONG_MEMBER, Detail: "this member does not have the key of the cluster's CA: join through a voter whose --certs directory has ca.key"}
	case err != nil:
		return request.Invalid("%v", err)
	}
	// Use the join token last, so that a rejected request does not consume it.
	if p := useJoinToken(c, r.ID); p != nil {
		return p
	}
	c.respondJSON(http.StatusOK, apijson.Admission{ID: r.ID, CA: s.cfg.Authority.Certificate(), Member: admission.Member, API: admission.API, CAKey: admission.CAKey})
	return nil
}

// useJoinToken binds the caller's join token to the member ID. It does nothing for other callers. The state
// machine decides, so a token admits only one new member even if it is presented to several members at once.
func useJoinToken(c *call, id string) *trivetpb.Problem {
	if c.caller == nil || !c.caller.Join {
		return nil
	}
	if id == "" {
		return request.Invalid("field id is empty")
	}
	command := &trivetpb.Command{Command: &trivetpb.Command_TokenUse{TokenUse: &trivetpb.TokenUse{Id: c.caller.Id, By: []byte(id)}}}
	// A join token has no permissions, so the command is proposed without it.
	results, p := c.srv.gate.CheckLevelAndCommit(c.begin(), []*trivetpb.Command{command})
	if p != nil {
		return p
	}
	return results[0].Problem
}
