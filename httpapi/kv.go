package httpapi

import (
	"net/http"
	"sync"

	"trivet/internal/access"
	"trivet/store"
	"trivet/trivetpb"
)

// getKey serves GET and HEAD /v1/kv/{key}: the raw value, or the item as JSON if Accept asks for
// it.
func (s *Server) getKey(c *call) *trivetpb.Problem {
	key, p := pathKey(c)
	if p != nil {
		return p
	}
	ifMatch, ifNoneMatch, p := parseMatches(c.r.Header)
	if p != nil {
		return p
	}
	freshness, p := parseRead(&c.query)
	if p != nil {
		return p
	}
	revision, p := parseRevision(&c.query)
	if p != nil {
		return p
	}
	mediaType, p := keyMediaType(&c.query, c.r.Header, c.valueForm)
	if p != nil {
		return p
	}
	since, waits, p := c.query.uint("wait_revision", 0, maxNumber)
	if p != nil {
		return p
	}
	if p := c.mayRead(access.Keys, []byte(key)); p != nil {
		return p
	}
	if waits {
		if revision != 0 {
			return badRequest("revision and wait_revision are mutually exclusive: an old revision does not change")
		}
		if changed, p := c.awaitKey(key, since, freshness); p != nil || !changed {
			if p == nil {
				c.answerUnchanged()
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
		return keyNotFound()
	case ifMatch.given && !ifMatch.matchesRevision(it.ModRevision):
		return &trivetpb.Problem{Code: trivetpb.Code_PRECONDITION_FAILED, ModRevision: it.ModRevision}
	}
	tag := entityTag(it.ModRevision, mediaType)
	if s.node.Store().Level() < store.LevelPools {
		// Members of the first release may still be in the cluster, and they refuse requests with
		// the tag of the JSON form.
		tag = entityTag(it.ModRevision, octetStream)
	}
	c.set("Etag", tag)
	c.set("Vary", "Accept")
	c.cacheable = true
	if revision == 0 { // not in the body, which must not change under its tag
		if ms := c.leaseRemainingMS(it.Lease); ms != 0 {
			c.setNumber("Trivet-Remaining", ms)
		}
	}
	if ifNoneMatch.given && ifNoneMatch.matchesTag(tag) {
		c.header()
		c.writeHead(http.StatusNotModified)
		return nil
	}
	c.setNumber("Trivet-Create-Revision", it.CreateRevision)
	c.setNumber("Trivet-Version", it.Version)
	c.setNumber("Trivet-Lease", it.Lease)
	if mediaType == jsonType {
		doc := c.newDocument(jsonType)
		doc.writeItem(it)
		doc.end()
		return nil
	}
	c.answer(http.StatusOK, octetStream, it.Value)
	return nil
}

// keyMediaType selects between the raw value and the item. The parameters override Accept, because
// some libraries, such as axios, ask for JSON in every request.
func keyMediaType(q *query, h http.Header, values valueForm) (string, *trivetpb.Problem) {
	raw, p := q.bool("raw")
	switch {
	case raw && values == jsonValues:
		return "", badRequest("raw and values are mutually exclusive")
	case raw:
		return octetStream, nil
	case values == jsonValues:
		return jsonType, p
	}
	return negotiate(h, octetStream, jsonType), p
}

// putCommand is the messages of a put's command, in memory that is used again.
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

// release gives the memory to the next put. Nobody may use the command any more.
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
	if p := parsePut(put, &c.query, c.r.Header); p != nil {
		return p
	}
	if c.isHTTP10() && len(c.r.Header["Content-Length"]) == 0 {
		return badRequest("over HTTP/1.0 a value needs a Content-Length, 0 for an empty one")
	}
	body, p := c.borrowBody(s.cfg.MaxValueBytes, "the value")
	if p != nil {
		return p
	}
	put.Value = body.bytes
	expires, ttlMS := mayExpire(put), put.TtlMs
	result, p := c.proposeOne(&m.command)
	// Neither the node nor its answer points into the command now (Node.Propose).
	m.release()
	body.release()
	if p != nil {
		return p
	}
	var remainingMS uint64
	if expires {
		remainingMS = c.keyRemainingMS([]byte(key), ttlMS)
	}
	doc := c.newDocument(jsonType)
	doc.status = resultStatus(result, nil)
	doc.writePut(result, remainingMS)
	doc.end()
	return nil
}

// deleteKey serves DELETE /v1/kv/{key}. It is no error if the key does not exist, because then the
// caller already has what it wants.
func (s *Server) deleteKey(c *call) *trivetpb.Problem {
	key, p := pathKey(c)
	if p != nil {
		return p
	}
	del, p := parseDelete(key, &c.query, c.r.Header)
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
	op, p := parseAddOrTouch(key, &c.query, c.r.Header)
	if p != nil {
		return p
	}
	if c.hasBody() {
		return badRequest("this call takes no body (a value is written with PUT)")
	}
	return c.checkAndWriteOp(op)
}

// patchKey serves PATCH /v1/kv/{key}: the body is a JSON merge patch.
func (s *Server) patchKey(c *call) *trivetpb.Problem {
	key, p := pathKey(c)
	if p != nil {
		return p
	}
	if _, p := documentType(c.r.Header, mergePatch, jsonType); p != nil {
		c.set("Accept-Patch", mergePatch)
		return p
	}
	patch := &trivetpb.PatchOp{Key: []byte(key)}
	if patch.Precondition, p = writePrecondition(c.r.Header); p != nil {
		return p
	}
	if patch.Precondition.GetKind() == trivetpb.Precondition_ABSENT {
		return badRequest("If-None-Match cannot be used with PATCH")
	}
	body, p := c.readBody(s.cfg.MaxValueBytes, "the patch")
	if p != nil {
		return p
	}
	if patch.Merge, p = decodeMergePatch(body); p != nil {
		return p
	}
	return c.checkAndWriteOp(&trivetpb.Op{Op: &trivetpb.Op_Patch{Patch: patch}})
}

// checkAndWriteOp is writeOp for an operation that may be invalid, which then stays out of the log.
func (c *call) checkAndWriteOp(op *trivetpb.Op) *trivetpb.Problem {
	if p := store.Check(op, c.srv.limits); p != nil {
		return p
	}
	return c.writeOp(op)
}

// writeOp proposes an operation, and responds with its result and the revision.
func (c *call) writeOp(op *trivetpb.Op) *trivetpb.Problem {
	result, p := c.proposeOp(op)
	if p != nil {
		return p
	}
	doc := c.newDocument(jsonType)
	doc.status = resultStatus(result, nil)
	doc.writeResult(op, result)
	doc.end()
	return nil
}

// parsePut sets the options of a put. The caller provides its memory, key and value.
func parsePut(put *trivetpb.PutOp, q *query, h http.Header) (p *trivetpb.Problem) {
	if put.Precondition, p = writePrecondition(h); p != nil {
		return p
	}
	if put.Lease, p = q.lease(); p != nil {
		return p
	}
	if put.TtlMs, p = q.ttl("ttl"); p != nil {
		return p
	}
	if put.TtlMs != 0 && q.has("lease") {
		return badRequest("lease and ttl are mutually exclusive")
	}
	if put.KeepLease, p = q.bool("keep_lease"); p != nil {
		return p
	}
	if put.KeepLease && q.has("lease", "ttl") {
		return badRequest("keep_lease cannot be used with lease or ttl")
	}
	if put.ExpiresAtMs, p = q.deadline("expires_at"); p != nil {
		return p
	}
	if put.ExpiresAtMs != 0 && (put.KeepLease || q.has("lease", "ttl")) {
		return badRequest("expires_at cannot be used with lease, ttl or keep_lease")
	}
	if put.Prev, p = q.bool("prev"); p != nil {
		return p
	}
	return nil
}

// parseDelete parses the deletion of a key.
func parseDelete(key string, q *query, h http.Header) (_ *trivetpb.DeleteOp, p *trivetpb.Problem) {
	del := &trivetpb.DeleteOp{Key: []byte(key)}
	if del.Precondition, p = writePrecondition(h); p != nil {
		return nil, p
	}
	if del.Precondition.GetKind() == trivetpb.Precondition_ABSENT {
		return nil, badRequest("If-None-Match cannot be used with DELETE")
	}
	if del.Prev, p = q.bool("prev"); p != nil {
		return nil, p
	}
	return del, nil
}

// parseAddOrTouch parses a POST to a key.
func parseAddOrTouch(key string, q *query, h http.Header) (*trivetpb.Op, *trivetpb.Problem) {
	if p := noPrecondition(h); p != nil {
		return nil, p
	}
	touch, p := q.bool("touch")
	if p != nil {
		return nil, p
	}
	op := &trivetpb.Op{}
	if touch {
		if q.has("add", "min", "max") {
			return nil, badRequest("touch cannot be used with add, min or max")
		}
		ttl, p := q.ttl("ttl")
		if p != nil {
			return nil, p
		}
		op.Op = &trivetpb.Op_Touch{Touch: &trivetpb.TouchOp{Key: []byte(key), TtlMs: ttl}}
	} else {
		add, p := parseAdd(q, key)
		if p != nil {
			return nil, p
		}
		op.Op = &trivetpb.Op_Add{Add: add}
	}
	return op, nil
}

func parseAdd(q *query, key string) (*trivetpb.AddOp, *trivetpb.Problem) {
	delta, p := q.int64("add")
	if p != nil {
		return nil, p
	}
	if delta == nil {
		return nil, badRequest("parameter add is missing (a value is written with PUT)")
	}
	add := &trivetpb.AddOp{Key: []byte(key), Delta: *delta}
	if add.Min, p = q.int64("min"); p != nil {
		return nil, p
	}
	if add.Max, p = q.int64("max"); p != nil {
		return nil, p
	}
	add.TtlMs, p = q.ttl("ttl")
	return add, p
}

// writeItem writes an item and a line break.
func (w *writer) writeItem(it store.Item) {
	w.appendItem(it, w.values)
	w.buf.b = append(w.buf.b, '\n')
}

// writePut writes the result of a put.
func (w *writer) writePut(result *trivetpb.Result, remainingMS uint64) {
	w.buf.b = append(appendNumber(w.buf.b, `{"revision":`, result.Revision), ',')
	w.appendPut(result.GetPut())
	w.buf.b = appendRemaining(w.buf.b, remainingMS)
	w.buf.b = append(w.buf.b, '}', '\n')
}

// writeResult writes the result of a single operation.
func (w *writer) writeResult(op *trivetpb.Op, result *trivetpb.Result) {
	w.buf.b = append(w.buf.b, '{')
	if hasFields(result) {
		w.appendResultFields(op, result)
		w.buf.b = append(w.buf.b, ',')
	}
	w.buf.b = appendNumber(w.buf.b, `"revision":`, result.Revision)
	w.buf.b = appendRemaining(w.buf.b, w.out.remainingMS(op, result))
	w.buf.b = append(w.buf.b, '}', '\n')
}
