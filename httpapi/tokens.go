package httpapi

import (
	"crypto/rand"
	"net/http"

	"trivet/httpapi/internal/encode"
	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/internal/access"
	"trivet/internal/apijson"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// tokensPrefix is the part of a path before a token's id.
const tokensPrefix = "/v1/tokens/"

// createToken serves POST /v1/tokens. A generated secret appears only in this response. No secret is generated
// if the caller supplies a hash or binds a certificate.
func (s *Server) createToken(c *call) *trivetpb.Problem {
	create, needsSecret, p := request.Token(c.readJSON)
	if p != nil {
		return p
	}
	c.audit().describeToken(create.Token, create.TtlMs)
	if create.Token.Admin && len(create.Token.Rules) > 0 {
		return request.Invalid("rules cannot restrict an admin token: omit either admin or the rules")
	}
	secret := ""
	if needsSecret {
		if c.id.Key != "" || c.id.Session != 0 {
			return request.Invalid("a retry could not return the secret again: generate the secret yourself and send its hash, or omit Idempotency-Key and Trivet-Session")
		}
		var random [32]byte
		_, _ = rand.Read(random[:]) // never fails
		text, hash := access.Secret(random)
		secret, create.Token.Hash = text, hash[:]
	}
	token, p := proposeToken(c, &trivetpb.Command{Command: &trivetpb.Command_TokenCreate{TokenCreate: create}})
	if p != nil {
		return p
	}
	c.set("Location", tokensPrefix+access.FormatID(token.Id))
	c.respondJSON(http.StatusCreated, encode.Token(token, secret, s.node.Store().ClockMS(), s.gate.NowMS()))
	return nil
}

// proposeToken is proposeFor for commands on API tokens.
func proposeToken(c *call, command *trivetpb.Command) (*trivetpb.APIToken, *trivetpb.Problem) {
	if p := store.CheckCommand(command, c.srv.limits); p != nil {
		return nil, p
	}
	result, p := proposeFor(c, (*trivetpb.Result).GetToken, command)
	return result.GetToken(), p
}

// listTokens serves GET /v1/tokens.
func (s *Server) listTokens(c *call) *trivetpb.Problem {
	if p := c.awaitFreshness(); p != nil {
		return p
	}
	doc := c.newDocument(media.JSON)
	doc.Tokens(c.revision, s.node.Store().APITokens(), s.node.Store().ClockMS(), s.gate.NowMS())
	doc.end()
	return nil
}

// ownToken serves GET /v1/tokens/self: what the caller's token allows.
func (s *Server) ownToken(c *call) *trivetpb.Problem {
	if p := request.NoPrecondition(c.r.Header); p != nil {
		return p
	}
	if c.caller == nil {
		return &trivetpb.Problem{Code: trivetpb.Code_NOT_FOUND, Detail: "the request has no token; this member does not require one"}
	}
	c.respondJSON(http.StatusOK, encode.Token(c.caller.APIToken, "", s.node.Store().ClockMS(), s.gate.NowMS()))
	return nil
}

// revokeToken serves DELETE /v1/tokens/{id}.
func (s *Server) revokeToken(c *call) *trivetpb.Problem {
	if p := c.noBody(); p != nil {
		return p
	}
	id, err := access.ParseID(c.pathVariable("{id}"))
	if err != nil {
		return request.Invalid("the path must end in the id of a token: %v", err)
	}
	token, p := proposeToken(c, &trivetpb.Command{Command: &trivetpb.Command_TokenRevoke{TokenRevoke: &trivetpb.TokenRevoke{Id: id}}})
	if p != nil {
		return p
	}
	c.audit().describeToken(token, 0)
	c.respondJSON(http.StatusOK, apijson.Revoked{Revoked: true, ID: access.FormatID(token.Id), Name: token.Name})
	return nil
}
