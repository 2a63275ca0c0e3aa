package encode

import (
	"encoding/base64"
	"slices"
	"strings"

	"trivet/httpapi/internal/nodemetrics"
	"trivet/httpapi/internal/strictjson"
	"trivet/internal/apijson"
	"trivet/internal/trivetpb"
	"trivet/internal/units"
	"trivet/store"
)

// Queue returns the statistics of a queue.
func Queue(revision uint64, info store.QueueInfo) apijson.Queue {
	doc := apijson.Queue{
		Revision: revision, Ready: info.Ready, InFlight: info.InFlight, Delayed: info.Delayed, Dead: info.Dead, Blocked: info.Blocked,
		OldestReadySeconds: nodemetrics.AgeSeconds(info.ReadySinceMS), OldestBlockedSeconds: nodemetrics.AgeSeconds(info.BlockedSinceMS),
		Paused: info.Paused, DeadRetention: apijson.Milliseconds(info.RetentionMS),
	}
	if doc.OldestBlockedSeconds > 0 {
		doc.OldestBlockedGroup = strings.ToValidUTF8(info.BlockedGroup, "") // as in appendLabel
	}
	return doc
}

// Queues writes a page of queues.
func (w *Writer) Queues(revision uint64, page []store.QueueInfo, more bool) {
	doc := apijson.Queues{Revision: revision, Queues: apijson.ListOf(page, func(info store.QueueInfo) apijson.Queue {
		q := Queue(0, info)
		q.Named = apijson.NewNamed(info.Name)
		return q
	})}
	if more {
		doc.Next = base64.RawURLEncoding.EncodeToString([]byte(page[len(page)-1].Name))
	}
	w.document(doc)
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
