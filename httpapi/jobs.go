package httpapi

import (
	"bytes"
	"slices"

	"trivet/httpapi/internal/strictjson"
	"trivet/internal/units"
	"trivet/store"
	"trivet/trivetpb"
)

// jobPageBytes ends a page of jobs early.
const jobPageBytes = store.MaxReceiveBytes

// getJob serves GET /v1/queues/{queue}/jobs/{id}.
func (s *Server) getJob(c *call) *trivetpb.Problem {
	name, p := c.awaitQueue()
	if p != nil {
		return p
	}
	job, revision, ok := s.node.Store().Job(name, c.pathVariable("{id}"))
	if p := c.mayReadQueue(name); p != nil {
		return p
	}
	if c.revision = revision; !ok {
		return &trivetpb.Problem{Code: trivetpb.Code_NOT_FOUND, Detail: "the queue has no job with this ID: it may be done or deleted"}
	}
	doc := c.newDocument(jsonType)
	doc.writeJob(revision, job)
	doc.end()
	return nil
}

// listJobs serves GET /v1/queues/{queue}/jobs: one page of the jobs in a state, by ID. Each job is read on
// its own, so that a long page does not delay writes.
func (s *Server) listJobs(c *call) *trivetpb.Problem {
	text, _ := c.query.get("state")
	state := store.JobState(text)
	if !slices.Contains(store.JobStates, state) {
		return badRequest("parameter state must be ready, in_flight, delayed, blocked or dead")
	}
	limit, p := c.query.listLimit()
	if p != nil {
		return p
	}
	after, p := c.query.afterName()
	if p != nil {
		return p
	}
	name, p := c.awaitQueue()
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
	if p := c.mayReadQueue(name); p != nil {
		return p
	}
	var last []byte
	if read < len(ids) {
		last = []byte(ids[read-1])
	}
	doc := c.newDocument(jsonType)
	doc.writeJobs(c.revision, page, last)
	doc.end()
	return nil
}

// appendJobInfo appends the start of an object, the fields of a job, and the closing brace.
func (w *writer) appendJobInfo(start string, job store.JobInfo) {
	if !roomFor(w, slices.Concat([]byte(job.ID), job.Group, job.Unique, job.Error), job.Value, w.values) {
		return
	}
	b := strictjson.AppendBytes(append(w.buf.b, start...), "id", job.ID)
	b = appendText(append(b, ','), "state", string(job.State))
	b = appendValue(append(b, ','), job.Value, w.values)
	b = appendNumber(b, `,"attempts":`, job.Attempts)
	b = appendLabel(appendLabel(appendLabel(b, "group", job.Group), "unique", job.Unique), "error", job.Error)
	switch {
	case job.Lease.ExpiresAtMS != 0 && job.State == store.JobDelayed:
		b = appendText(append(b, ','), "run_at", units.FormatDeadline(job.Lease.ExpiresAtMS))
	case job.Lease.TTLMS != 0:
		b = appendDuration(b, `,"remaining":`, job.Lease.RemainingMS)
	}
	w.buf.b = append(b, '}')
}

// appendLabel appends a comma and a field, unless text is empty. Only an edit of a job's keys makes it invalid UTF-8.
func appendLabel(b []byte, name string, text []byte) []byte {
	if len(text) == 0 {
		return b
	}
	return strictjson.AppendBytes(append(b, ','), name, bytes.ToValidUTF8(text, nil))
}

// writeJob writes one job.
func (w *writer) writeJob(revision uint64, job store.JobInfo) {
	w.appendJobInfo(string(append(appendNumber(nil, `{"revision":`, revision), ',')), job)
	w.buf.b = append(w.buf.b, '\n')
}

// writeJobs writes a page of jobs. The next one begins after the ID last, which is nil at the end.
func (w *writer) writeJobs(revision uint64, page []store.JobInfo, last []byte) {
	w.buf.b = append(appendNumber(w.buf.b, `{"revision":`, revision), `,"jobs":`...)
	w.appendEach(len(page), func(i int) { w.appendJobInfo("{", page[i]) })
	if last != nil {
		w.buf.b = appendNext(w.buf.b, last)
	}
	w.buf.b = append(w.buf.b, '}', '\n')
}
