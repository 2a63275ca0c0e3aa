package httpapi

import (
	"net/http"
	"strconv"

	"trivet/httpapi/internal/encode"
	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/httpapi/internal/strictjson"
	"trivet/internal/access"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
	"trivet/store"
)

// createIndex serves PUT /v1/indexes/{index}.
func (s *Server) createIndex(c *call) *trivetpb.Problem {
	spec, strictGiven, p := request.IndexSpec(c.pathVariable("{index}"), c.readJSON)
	if p == nil && !strictGiven && !spec.Unique {
		p = defaultToStrict(c, spec)
	}
	if p != nil {
		return p
	}
	c.audit().describeIndex(spec)
	created, p := proposeIndex(c, &trivetpb.Command{Command: &trivetpb.Command_IndexCreate{IndexCreate: spec}})
	if p.GetCode() == trivetpb.Code_PERMISSION_DENIED {
		return confirmIndex(c, spec, p)
	}
	if p != nil {
		return p
	}
	v, p := c.view(raftnode.ReadOptions{}, 0)
	if p != nil {
		// The index exists, so the outcome must not be not_applied. A retry is harmless.
		return &trivetpb.Problem{Code: p.Code, Unknown: true, Detail: "the index was created, but its state could not be read: repeat the request"}
	}
	defer v.Close()
	c.fresh = false // omit the freshness headers, because this is a write
	info, ok := v.Index(spec.Name)
	if !ok {
		return &trivetpb.Problem{Code: trivetpb.Code_NOT_FOUND, Unknown: true, Detail: "the index was created, and has been dropped since"}
	}
	status := http.StatusOK
	if created {
		status = http.StatusAccepted
	}
	c.respondJSON(status, encode.Index(info))
	return nil
}

// defaultToStrict makes a definition strict, unless it declares an existing index that is not. A service that
// declares its indexes at startup thus need not know which kind it has.
func defaultToStrict(c *call, spec *trivetpb.IndexSpec) *trivetpb.Problem {
	if p := store.CheckCommand(&trivetpb.Command{Command: &trivetpb.Command_IndexCreate{IndexCreate: spec}}, c.srv.limits); p != nil {
		return p
	}
	v, p := c.view(raftnode.ReadOptions{}, 0)
	if p != nil {
		return p
	}
	defer v.Close()
	c.fresh = false // omit the freshness headers, because this is a write
	spec.Strict = !v.HasIndex(spec)
	return nil
}

// confirmIndex serves a declaration by a caller that may not create the index. It changes nothing, and
// succeeds if an identical index exists that the caller may read.
func confirmIndex(c *call, spec *trivetpb.IndexSpec, denied *trivetpb.Problem) *trivetpb.Problem {
	v, p := c.view(raftnode.ReadOptions{}, 0)
	if p != nil {
		return p
	}
	defer v.Close()
	c.fresh = false
	if mayReadIndex(c, v, spec.Name) != nil || !v.HasIndex(spec) {
		return denied
	}
	c.audit().describeChanged(false)
	info, _ := v.Index(spec.Name)
	c.respondJSON(http.StatusOK, encode.Index(info))
	return nil
}

// dropIndex serves DELETE /v1/indexes/{index}. A missing index is not an error.
func (s *Server) dropIndex(c *call) *trivetpb.Problem {
	if p := c.noBody(); p != nil {
		return p
	}
	drop := &trivetpb.IndexDrop{Name: c.pathVariable("{index}")}
	deleted, p := proposeIndex(c, &trivetpb.Command{Command: &trivetpb.Command_IndexDrop{IndexDrop: drop}})
	if p != nil {
		return p
	}
	b := strconv.AppendBool([]byte(`{"deleted":`), deleted)
	c.respond(http.StatusOK, media.JSON, append(b, '}', '\n'))
	return nil
}

// proposeIndex proposes a command that creates or drops an index, and reports whether it changed anything.
func proposeIndex(c *call, command *trivetpb.Command) (bool, *trivetpb.Problem) {
	if p := firstProblem(c.refuseGuards(), store.CheckCommand(command, c.srv.limits)); p != nil {
		return false, p
	}
	result, p := c.authorizeAndCommit(c.stamp(command))
	changed := result.GetIndex().GetChanged()
	if p == nil {
		c.audit().describeChanged(changed)
	}
	return changed, p
}

// getIndex serves GET /v1/indexes/{index}.
func (s *Server) getIndex(c *call) *trivetpb.Problem {
	v, p := indexView(c)
	if p != nil {
		return p
	}
	defer v.Close()
	name := c.pathVariable("{index}")
	if p := mayReadIndex(c, v, name); p != nil {
		return p
	}
	info, _ := v.Index(name)
	c.respondJSON(http.StatusOK, encode.Index(info))
	return nil
}

// listIndexes serves GET /v1/indexes.
func (s *Server) listIndexes(c *call) *trivetpb.Problem {
	v, p := indexView(c)
	if p != nil {
		return p
	}
	defer v.Close()
	infos, p := permitted(c, v.Indexes(), func(t *access.Token, info store.IndexInfo) *trivetpb.Problem {
		return t.Prefix(access.Keys, info.Spec.Prefix, access.Read)
	})
	if p != nil {
		return p
	}
	doc := c.newDocument(media.JSON)
	doc.Indexes(infos)
	doc.end()
	return nil
}

// indexView returns a view that is as fresh as requested. The caller must close it.
func indexView(c *call) (*store.View, *trivetpb.Problem) {
	freshness, p := request.Freshness(&c.query)
	if p := firstProblem(p, request.NoPrecondition(c.r.Header)); p != nil {
		return nil, p
	}
	return c.view(freshness, 0)
}

// mayReadIndex returns a problem unless the index exists and the caller may read its whole
// prefix. The index must be looked up to find its prefix, so any valid token can learn that an index exists,
// but nothing else about it.
func mayReadIndex(c *call, v *store.View, name string) *trivetpb.Problem {
	spec := v.IndexSpec(name)
	p := c.may(func(t *access.Token) *trivetpb.Problem {
		if spec != nil && t.Prefix(access.Keys, spec.Prefix, access.Read) != nil {
			return &trivetpb.Problem{Code: trivetpb.Code_PERMISSION_DENIED,
				Detail: "the token lacks: read on the whole prefix of index " + strictjson.Shown(name)}
		}
		return nil
	})
	if p == nil && spec == nil {
		p = &trivetpb.Problem{Code: trivetpb.Code_NOT_FOUND, Detail: "index " + strictjson.Shown(name) + " does not exist"}
	}
	return p
}
