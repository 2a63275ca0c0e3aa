package httpapi

import (
	"slices"

	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// jobPageBytes is the total size of payloads at which a page of jobs ends, even before its limit.
const jobPageBytes = store.MaxReceiveBytes

// getJob serves GET /v1/queues/{queue}/jobs/{id}.
func (s *Server) getJob(c *call) *trivetpb.Problem {
	name, p := awaitQueue(c)
	if p != nil {
		return p
	}
	job, revision, ok := s.node.Store().Job(name, c.pathVariable("{id}"))
	if p := mayReadQueue(c, name); p != nil {
		return p
	}
	if c.revision = revision; !ok {
		return &trivetpb.Problem{Code: trivetpb.Code_NOT_FOUND, Detail: "the queue has no job with this ID: it may be done or deleted"}
	}
	doc := c.newDocument(media.JSON)
	doc.Job(revision, job)
	doc.end()
	return nil
}

// listJobs serves GET /v1/queues/{queue}/jobs: one page of the jobs in a state, by ID. Each job is read on
// its own, so that a long page does not delay writes.
func (s *Server) listJobs(c *call) *trivetpb.Problem {
	text, _ := c.query.Get("state")
	state := store.JobState(text)
	if !slices.Contains(store.JobStates, state) {
		return request.Invalid("parameter state must be ready, in_flight, delayed, blocked or dead")
	}
	limit, p := c.query.ListLimit()
	if p != nil {
		return p
	}
	after, p := c.query.AfterName()
	if p != nil {
		return p
	}
	name, p := awaitQueue(c)
	if p != nil {
		return p
	}
	ids, err := s.node.Store().JobIDs(name, state, after, limit+1)
	if err != nil {
		return s.gate.Problem(err, false)
	}
	var page []store.JobInfo
	read := 0
	for size := 0; read < min(len(ids), limit) && size < jobPageBytes; read++ {
		if job, _, ok := s.node.Store().Job(name, ids[read]); ok && job.State == state {
			page, size = append(page, job), size+len(job.Value)
		}
	}
	if p := mayReadQueue(c, name); p != nil {
		return p
	}
	var last []byte
	if read < len(ids) {
		last = []byte(ids[read-1])
	}
	doc := c.newDocument(media.JSON)
	doc.Jobs(c.revision, page, last)
	doc.end()
	return nil
}
