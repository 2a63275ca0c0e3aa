package loadcmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"

	"trivet/client"
	"trivet/cmd/trivet/internal/kvfile"
	"trivet/internal/queuekey"
)

// errJobRejected means that a job was not loaded because of what the cluster has under its ID.
var errJobRejected = errors.New("the job was not loaded")

// errPostponed means that a payload is left to putPostponed.
var errPostponed = errors.New("the payload was postponed")

func isPayload(key []byte) bool {
	_, part, _, ok := parseJobKey(key)
	return ok && part == queuekey.Data
}

// putPayload writes the payload of a job. It neither replaces that of another job, nor leaves one that the cluster
// would delete again; see queuekey.DeletedReceipt.
func (w *writer) putPayload(ctx context.Context, p kvfile.Pair) error {
	queue, _, id, _ := parseJobKey(p.Key)
	key := string(p.Key)
	create := func(conditions ...client.Compare) (client.TxnResult, error) {
		return w.c.Txn().If(append(conditions, client.Absent(key))...).Then(opPut(p)).Else(client.OpGet(key)).Commit(ctx)
	}
	res, err := create(client.Absent(queuekey.Key(queue, queuekey.Group, id)))
	if errors.Is(err, client.ErrPermissionDenied) { // such a token loads no grouped jobs
		res, err = create()
	} else if err == nil && !res.Succeeded && !res.Results[0].Get.Found {
		if w.postpone(p) {
			return errPostponed
		}
		if revived, err := w.reviveJob(ctx, p, queue, id); revived || err != nil {
			return err
		}
		res, err = create()
	}
	if err != nil || res.Succeeded {
		return err
	}
	existing := res.Results[0].Get.Item
	// An input with only payloads brings no jobs of its own, so it edits those of the cluster.
	switch same := bytes.Equal(existing.Value, p.Value); {
	case !same && w.input.hasJobs && queuekey.RevisionIn(id) != 0: // two clusters can generate the same ID, whereas a user chooses one on purpose
		return fmt.Errorf("%w, because queue %.200q has another payload under the ID %q: enqueue it as a new job or, if you have edited it, load it from a file with --merge --prefix %.200q",
			errJobRejected, queue, id, queuekey.Key(queue, queuekey.Data, ""))
	case w.ifAbsent:
		return client.ErrConflict
	case !w.overwrite:
		return w.putUnlessDifferent(ctx, p)
	case same && existing.Lease == 0 && isPermanent(p):
		return nil
	}
	return w.putKey(ctx, p)
}

// postponedPayloads has the payloads of jobs that were deleted in flight. Whether to revive such a job depends on
// its state in the input, which may follow the payload.
type postponedPayloads struct {
	mu       sync.Mutex // guards pairs
	pairs    []kvfile.Pair
	released bool // set once the whole input is known, and no writer is running
}

// postpone keeps a payload for putPostponed, unless that has begun.
func (w *writer) postpone(p kvfile.Pair) bool {
	if w.postponed.released {
		return false
	}
	w.postponed.mu.Lock()
	defer w.postponed.mu.Unlock()
	w.postponed.pairs = append(w.postponed.pairs, p)
	return true
}

// putPostponed writes the postponed payloads, except those of the jobs that the input shows as canceled.
func (w *writer) putPostponed(ctx context.Context, queues heldQueues) error {
	w.postponed.released = true
	for _, p := range w.postponed.pairs {
		queue, _, id, _ := parseJobKey(p.Key)
		if queuekey.Canceled(queues[queue][id].inInput.has) {
			w.count.ofKnownJobs.Add(1)
		} else if err := w.record(p, w.putPayload(ctx, p)); err != nil {
			return w.inLine(p, err)
		}
	}
	return nil
}

// reviveJob restores a job if it was deleted in flight and still holds its group. Its worker may be running, so the
// job stays in flight until that worker responds or times out, and is then delivered again.
func (w *writer) reviveJob(ctx context.Context, payload kvfile.Pair, queue, id string) (revived bool, _ error) {
	taken, err := w.c.Get(ctx, queuekey.Key(queue, queuekey.Taken, id))
	switch {
	case errors.Is(err, client.ErrNotFound):
		return false, nil
	case errors.Is(err, client.ErrPermissionDenied):
		return false, fmt.Errorf("%w, because it may have been deleted in flight: repeat the load with write permission on all of %.200q", errJobRejected, queuekey.QueuePrefix(queue))
	case err != nil || !queuekey.DeletedInFlight(string(taken.Value)):
		return false, err
	}
	res, err := w.c.Txn().If(client.Unchanged(taken), client.Absent(string(payload.Key))).
		Then(opPut(payload), client.OpPut(queuekey.Key(queue, queuekey.Job, id), nil)).Commit(ctx)
	if res.Succeeded {
		w.count.revived.Add(1)
	}
	return res.Succeeded, err
}
