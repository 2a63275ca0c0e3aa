package encode

import (
	"slices"

	"trivet/httpapi/internal/nodemetrics"
	"trivet/httpapi/internal/strictjson"
	"trivet/internal/trivetpb"
	"trivet/internal/units"
	"trivet/store"
)

func appendQueueCounts(b []byte, info store.QueueInfo) []byte {
	b = AppendNumber(b, `,"ready":`, info.Ready)
	b = AppendNumber(b, `,"in_flight":`, info.InFlight)
	b = AppendNumber(b, `,"delayed":`, info.Delayed)
	b = AppendNumber(b, `,"dead":`, info.Dead)
	if info.Blocked > 0 {
		b = AppendNumber(b, `,"blocked":`, info.Blocked)
	}
	if age := nodemetrics.AgeSeconds(info.ReadySinceMS); age > 0 {
		b = AppendNumber(b, `,"oldest_ready_seconds":`, age)
	}
	if age := nodemetrics.AgeSeconds(info.BlockedSinceMS); age > 0 {
		b = appendLabel(AppendNumber(b, `,"oldest_blocked_seconds":`, age), "oldest_blocked_group", []byte(info.BlockedGroup))
	}
	if info.Paused {
		b = append(b, `,"paused":true`...)
	}
	if info.RetentionMS > 0 {
		b = AppendDuration(b, `,"dead_retention":`, info.RetentionMS)
	}
	return b
}

// Queue encodes the statistics of a queue.
func Queue(revision uint64, info store.QueueInfo) []byte {
	b := appendQueueCounts(AppendNumber(nil, `{"revision":`, revision), info)
	return append(b, '}', '\n')
}

// Queues writes a page of queues.
func (w *Writer) Queues(revision uint64, page []store.QueueInfo, more bool) {
	w.Buf.B = append(AppendNumber(w.Buf.B, `{"revision":`, revision), `,"queues":`...)
	w.appendArray(len(page), func(b []byte, i int) []byte {
		b = strictjson.AppendBytes(append(b, '{'), "name", page[i].Name)
		return append(appendQueueCounts(b, page[i]), '}')
	})
	if more {
		w.Buf.B = appendNext(w.Buf.B, []byte(page[len(page)-1].Name))
	}
	w.Buf.B = append(w.Buf.B, '}', '\n')
}

// appendJobInfo appends a job as an object. start is the opening brace and any fields that precede the job's.
func (w *Writer) appendJobInfo(start string, job store.JobInfo) {
	if !roomFor(w, slices.Concat([]byte(job.ID), job.Group, job.Unique, job.Error), job.Value, w.Values) {
		return
	}
	b := strictjson.AppendBytes(append(w.Buf.B, start...), "id", job.ID)
	b = AppendText(append(b, ','), "state", string(job.State))
	b = appendValue(append(b, ','), job.Value, w.Values)
	b = AppendNumber(b, `,"attempts":`, job.Attempts)
	b = appendLabel(appendLabel(appendLabel(b, "group", job.Group), "unique", job.Unique), "error", job.Error)
	switch {
	case job.Lease.ExpiresAtMS != 0 && job.State == store.JobDelayed:
		b = AppendText(append(b, ','), "run_at", units.FormatDeadline(job.Lease.ExpiresAtMS))
	case job.Lease.TTLMS != 0:
		b = AppendDuration(b, `,"remaining":`, job.Lease.RemainingMS)
	}
	w.Buf.B = append(b, '}')
}

// Job writes one job.
func (w *Writer) Job(revision uint64, job store.JobInfo) {
	w.appendJobInfo(string(append(AppendNumber(nil, `{"revision":`, revision), ',')), job)
	w.Buf.B = append(w.Buf.B, '\n')
}

// Jobs writes a page of jobs. last is the ID after which the next page begins, or nil if this is the last page.
func (w *Writer) Jobs(revision uint64, page []store.JobInfo, last []byte) {
	w.Buf.B = append(AppendNumber(w.Buf.B, `{"revision":`, revision), `,"jobs":`...)
	w.appendEach(len(page), func(i int) { w.appendJobInfo("{", page[i]) })
	if last != nil {
		w.Buf.B = appendNext(w.Buf.B, last)
	}
	w.Buf.B = append(w.Buf.B, '}', '\n')
}

// appendJobs appends the field jobs.
func (w *Writer) appendJobs(jobs []*trivetpb.Job) {
	w.Buf.B = append(w.Buf.B, `"jobs":`...)
	w.appendEach(len(jobs), func(i int) {
		job := jobs[i]
		if !roomFor(w, slices.Concat(job.Id, job.Group, job.Receipt), job.Value, w.Values) {
			return
		}
		b := strictjson.AppendBytes(append(w.Buf.B, '{'), "id", job.Id)
		b = appendValue(append(b, ','), job.Value, w.Values)
		b = AppendNumber(b, `,"attempt":`, job.Attempt)
		b = appendLabel(b, "group", job.Group)
		if job.Suspect {
			b = append(b, `,"suspect":true`...)
		}
		b = strictjson.AppendBytes(append(b, ','), "receipt", job.Receipt)
		w.Buf.B = append(AppendNumber(b, `,"lease":`, job.Lease), '}')
	})
}

// Received writes the jobs that a worker has received.
func (w *Writer) Received(revision uint64, jobs []*trivetpb.Job) {
	w.Buf.B = append(AppendNumber(w.Buf.B, `{"revision":`, revision), ',')
	w.appendJobs(jobs)
	w.Buf.B = append(w.Buf.B, '}', '\n')
}
