package httpapi

import (
	"net/http"
	"sync"

	"trivet/httpapi/internal/encode"
	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/internal/access"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// getKey serves GET and HEAD /v1/kv/{key}. It responds with the raw value, or with the item as JSON; see
// keyMediaType.
func (s *Server) getKey(c *call) *trivetpb.Problem {
	key, p := pathKey(c)
	if p != nil {
		return p
	}
	ifMatch, ifNoneMatch, p := request.ParseMatches(c.r.Header)
	if p != nil {
		return p
	}
	freshness, p := request.Freshness(&c.query)
	if p != nil {
		return p
	}
	revision, p := request.Revision(&c.query)
	if p != nil {
		return p
	}
	mediaType, p := keyMediaType(&c.query, c.r.Header, c.valueForm)
	if p != nil {
		return p
	}
	since, waits, p := c.query.Uint("wait_revision", 0, request.MaxNumber)
	if p != nil {
		return p
	}
	if p := c.mayRead(access.Keys, []byte(key)); p != nil {
		return p
	}
	if waits {
		if revision != 0 {
			return request.Invalid("revision and wait_revision are mutually exclusive: an old revision does not change")
		}
		if changed, p := awaitKey(c, key, since, freshness); p != nil || !changed {
			if p == nil {
				c.respondNotModified()
			}
			return p
		}
	}
	var it store.Item
	var ok bool
	if revision == 0 {
		if !waits {
			if p := c.awaitKeyRead(freshness, key); p != nil {
				return p
			}
		}
		it, ok, c.revision = s.node.Store().Get([]byte(key))
	} else {
		v, p := c.view(freshness, revision)
		if p != nil {
			return p
		}
		it, ok = v.Get([]byte(key))
		v.Close()
	}
	if p := c.mayRead(access.Keys, []byte(key)); p != nil {
		return p
	}
	switch {
	case !ok:
		return encode.KeyNotFound()
	case ifMatch.Given && !ifMatch.MatchesRevision(it.ModRevision):
		return &trivetpb.Problem{Code: trivetpb.Code_PRECONDITION_FAILED, ModRevision: it.ModRevision}
	}
	tag := request.EntityTag(it.ModRevision, mediaType)
	c.set("Etag", tag)
	c.set("Vary", "Accept")
	c.cacheable = true
	if revision == 0 { // the remaining time is a header, because the body must not change while its ETag stays the same
		if ms := c.leaseRemainingMS(it.Lease); ms != 0 {
			c.setNumber("Trivet-Remaining", ms)
		}
	}
	if ifNoneMatch.Given && ifNoneMatch.MatchesTag(tag) {
		c.respondNotModified()
		return nil
	}
	c.setNumber("Trivet-Create-Revision", it.CreateRevision)
	c.setNumber("Trivet-Version", it.Version)
	c.setNumber("Trivet-Lease", it.Lease)
	if it.Evictable {
		c.set("Trivet-Evictable", "true")
	}
	if mediaType == media.JSON {
		doc := c.newDocument(media.JSON)
		doc.Item(it)
		doc.end()
		return nil
	}
	c.respond(http.StatusOK, media.OctetStream, it.Value)
	return nil
}

// keyMediaType selects between the raw value and the item. The parameters override Accept, because
// some libraries, such as axios, ask for JSON in every request.
func keyMediaType(q *request.Query, h http.Header, values encode.ValueForm) (string, *trivetpb.Problem) {
	raw, p := q.Bool("raw")
	switch {
	case raw && values == encode.JSONValues:
		return "", request.Invalid("raw and values are mutually exclusive")
	case raw:
		return media.OctetStream, nil
	case values == encode.JSONValues:
		return media.JSON, p
	}
	return media.Negotiate(h, media.OctetStream, media.JSON), p
}

// putCommand holds the messages of a put in one pooled allocation.
type putCommand struct {
	command trivetpb.Command
	isOp    trivetpb.Command_Op
	op      trivetpb.Op
	isPut   trivetpb.Op_Put
	put     trivetpb.PutOp
	key     [64]byte // room for most keys
}

var putCommands = sync.Pool{New: func() any { return new(putCommand) }}

// newPutCommand returns the command that puts an empty value.
func newPutCommand(key string) *putCommand {
	m := putCommands.Get().(*putCommand)
	m.command.Command, m.isOp.Op, m.op.Op, m.isPut.Put = &m.isOp, &m.op, &m.isPut, &m.put
	m.put.Key = append(m.key[:0], key...)
	return m
}

// release returns m to the pool. The command must not be used afterwards.
func (m *putCommand) release() {
	*m = putCommand{}
	putCommands.Put(m)
}

// putKey serves PUT /v1/kv/{key}: the body is the value.
func (s *Server) putKey(c *call) *trivetpb.Problem {
	key, p := pathKey(c)
	if p != nil {
		return p
	}
	m := newPutCommand(key)
	put := &m.put
	if p := request.Put(put, &c.query, c.r.Header); p != nil {
		return p
	}
	if put.TtlEndsAtMs != 0 { // the state machine never sees this field
		if p := store.Check(m.command.GetOp(), s.limits); p != nil {
			return p
		}
	}
	if isHTTP10(c.r) && len(c.r.Header["Content-Length"]) == 0 {
		return request.Invalid("over HTTP/1.0 a value needs a Content-Length, 0 for an empty one")
	}
	body, p := c.borrowBody(s.cfg.MaxValueBytes, "the value")
	if p.GetCode() == trivetpb.Code_TOO_LARGE {
		p.Subcode = trivetpb.SubcodeValueSize
	}
	if p != nil {
		return p
	}
	put.Value = body.bytes
	expires, ttlMS := mayExpire(put), c.fullTTL(m.command.GetOp())
	result, p := c.authorizeAndCommit(c.stamp(&m.command))
	// Neither Node.Propose nor its result retains the command.
	m.release()
	body.release()
	if p != nil {
		return p
	}
	var remainingMS uint64
	if expires {
		remainingMS = c.keyRemainingMS([]byte(key), ttlMS)
	}
	doc := c.newDocument(media.JSON)
	doc.status = encode.ResultStatus(result, nil)
	doc.Put(result, remainingMS)
	doc.end()
	return nil
}

// deleteKey serves DELETE /v1/kv/{key}. Deleting a missing key succeeds, unless a precondition requires the key
// to exist.
func (s *Server) deleteKey(c *call) *trivetpb.Problem {
	key, p := pathKey(c)
	if p != nil {
		return p
	}
	del, p := request.Delete(key, &c.query, c.r.Header)
	if p != nil {
		return p
	}
	return c.writeOp(&trivetpb.Op{Op: &trivetpb.Op_Delete{Delete: del}})
}

// postKey serves POST /v1/kv/{key}, which adds to a counter or restarts a TTL.
func (s *Server) postKey(c *call) *trivetpb.Problem {
	key, p := pathKey(c)
	if p != nil {
		return p
	}
	op, p := request.AddOrTouch(key, &c.query, c.r.Header)
	if p != nil {
		return p
	}
	if c.hasBody() {
		return request.Invalid("this call takes no body (a value is written with PUT)")
	}
	return c.checkAndWriteOp(op)
}

// patchKey serves PATCH /v1/kv/{key}: the body is a JSON merge patch.
func (s *Server) patchKey(c *call) *trivetpb.Problem {
	key, p := pathKey(c)
	if p != nil {
		return p
	}
	if _, p := request.BodyType(c.r.Header, media.MergePatch, media.JSON); p != nil {
		c.set("Accept-Patch", media.MergePatch)
		return p
	}
	patch := &trivetpb.PatchOp{Key: []byte(key)}
	if patch.Precondition, p = request.Precondition(c.r.Header); p != nil {
		return p
	}
	if patch.Precondition.GetKind() == trivetpb.Precondition_ABSENT {
		return request.Invalid("If-None-Match cannot be used with PATCH")
	}
	body, p := c.readBody(s.cfg.MaxValueBytes, "the patch")
	if p != nil {
		return p
	}
	if patch.Merge, p = request.MergePatch(body); p != nil {
		return p
	}
	return c.checkAndWriteOp(&trivetpb.Op{Op: &trivetpb.Op_Patch{Patch: patch}})
}
