package groupcommit

import "slices"

// A proposal that fills much of a batch by itself waits in a queue of its own, with its own limit on batches
// in flight. A small write, such as the renewal of a lock, therefore follows only the large batches that are
// already in flight, however many more are queued, and neither kind can starve the other.
const (
	bulkCommands = maxBatchCommands / 2
	bulkBytes    = maxBatchBytes / 2
	// No further bulk batch is sent while those in flight total maxBulkBytesInFlight or more.
	maxBulkBytesInFlight = 4 << 20
	// maxUnackedSeqs limits how many of this member's commands may overtake one that is unfinished
	// (tooManyUnacked). It is half of the store's maxOpenSeqs, beyond which the state machine refuses a session's
	// commands.
	maxUnackedSeqs = 1 << 15
)

// bulkQueue holds large proposals. It is used under Queue.mu.
type bulkQueue struct {
	queue    []segment
	inFlight []*Batch
}

func (b *bulkQueue) ready(maxInFlight int) bool {
	bytes := 0
	for _, g := range b.inFlight {
		bytes += g.bytes
	}
	return len(b.queue) > 0 && len(b.inFlight) < maxInFlight && bytes < maxBulkBytesInFlight
}

// ended removes a batch from those in flight, if it is a bulk batch.
func (b *bulkQueue) ended(g *Batch) {
	if i := slices.Index(b.inFlight, g); i >= 0 {
		b.inFlight = slices.Delete(b.inFlight, i, i+1)
	}
}

// queueOf returns the queue in which a proposal waits, unless it was deferred: the bulk queue or the ordinary
// one.
func (q *Queue) queueOf(p *Proposal) *[]segment {
	if p.bulk {
		return &q.bulk.queue
	}
	return &q.queue
}

// tooManyUnacked reports whether small proposals must wait for an earlier forwarded batch. A batch that waits
// in the leader's bulkQueue holds back the ack of this member's session, so the commands that overtake it
// accumulate as open seqs.
func (q *Queue) tooManyUnacked() bool {
	return q.forwards > 0 && q.session != nil && q.session.last-q.session.acked >= maxUnackedSeqs
}

// next takes the next batch from the queues of small proposals, unless smallWait is set, or else from the bulk
// queue. Its results are those of takeFrom.
func (q *Queue) next(smallWait, forward bool) (g *Batch, more bool) {
	if !smallWait && q.hasSmall() {
		if g, more = q.take(forward); g != nil || more {
			return g, more
		}
	}
	if !q.bulk.ready(q.InFlight) {
		return nil, false
	}
	if g, more = q.takeFrom(&q.bulk.queue, maxBatchCommands, forward); g != nil {
		g.bulk, q.bulk.inFlight = true, append(q.bulk.inFlight, g)
	}
	return g, more
}
