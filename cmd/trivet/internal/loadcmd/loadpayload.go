package loadcmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/kvfile"
	"trivet/internal/queuekey"
)

// errJobRejected means that a job was not loaded because of what the cluster has under its ID.
var errJobRejected = errors.New("the job was not loaded")

func isPayload(key []byte) bool {
	_, part, _, ok := parseJobKey(key)
	return ok && part == queuekey.Data
}

// putPayload writes the payload of a job. It neither replaces that of another job, nor leaves one that the cluster
// would delete again; see queuekey.DeletedReceipt.
func (l *fileLoad) putPayload(ctx context.Context, p kvfile.Pair) error {
	queue, _, id, _ := parseJobKey(p.Key)
	key := string(p.Key)
	create := func(conditions ...client.Compare) (client.TxnResult, error) {
		return l.c.Txn().If(append(conditions, client.Absent(key))...).Then(opPut(p)).Else(client.OpGet(key)).Commit(ctx)
	}
	res, err := create(client.Absent(queuekey.Key(queue, queuekey.Group, id)))
	if errors.Is(err, client.ErrPermissionDenied) { // such a token loads no grouped jobs
		res, err = create()
	} else if err == nil && !res.Succeeded && !res.Results[0].Get.Found {
		if revived, err := l.reviveJob(ctx, p, queue, id); revived || err != nil {
			return err
		}
		res, err = create()
	}
	if err != nil || res.Succeeded {
		return err
	}
	existing := res.Results[0].Get.Item
	switch same := bytes.Equal(existing.Value, p.Value); {
	case !same && !l.editsPayloads && queuekey.RevisionIn(id) != 0: // two clusters can generate the same ID, whereas a user chooses one on purpose
		return fmt.Errorf("%w, because queue %.200q has another payload under the ID %q: enqueue it as a new job or, if you have edited it, load it from a file with --merge --prefix %.200q",
			errJobRejected, queue, id, queuekey.Key(queue, queuekey.Data, ""))
	case l.ifAbsent:
		return client.ErrConflict
	case !l.overwrite:
		return l.putUnlessDifferent(ctx, p)
	case same && existing.Lease == 0 && isPermanent(p):
		return nil
	}
	return l.putKey(ctx, p)
}

// reviveJob restores a job if it was deleted in flight and still holds its group. Its worker may be running, so the
// job stays in flight until that worker responds or times out, and is then delivered again.
func (l *fileLoad) reviveJob(ctx context.Context, payload kvfile.Pair, queue, id string) (revived bool, _ error) {
	taken, err := l.c.Get(ctx, queuekey.Key(queue, queuekey.Taken, id))
	switch {
	case errors.Is(err, client.ErrNotFound):
		return false, nil
	case errors.Is(err, client.ErrPermissionDenied):
		return false, fmt.Errorf("%w, because it may have been deleted in flight: repeat the load with write permission on all of %.200q", errJobRejected, queuekey.QueuePrefix(queue))
	case err != nil || !queuekey.DeletedInFlight(string(taken.Value)):
		return false, err
	}
	res, err := l.c.Txn().If(client.Unchanged(taken), client.Absent(string(payload.Key))).
		Then(opPut(payload), client.OpPut(queuekey.Key(queue, queuekey.Job, id), nil)).Commit(ctx)
	if res.Succeeded {
		l.count.revived.Add(1)
	}
	return res.Succeeded, err
}

// dropRejectedJobs removes the jobs whose payload was rejected.
func (l *fileLoad) dropRejectedJobs(queues heldQueues) {
	for key := range l.rejectedPayloads.Range {
		queue, _, id, _ := queuekey.Parse(key.(string))
		if j := queues[queue][id]; j != nil {
			l.count.ofRejectedJobs += int64(len(j.keys))
			delete(queues[queue], id)
		}
	}
}

// dropStaleHolds removes the remains of jobs that were deleted in flight, if the cluster has a job with the same ID.
// They would replace its receipt and group, and could delete it when they expire.
func (l *fileLoad) dropStaleHolds(ctx context.Context, queues heldQueues) error {
	isHold := func(k heldKey) bool { return k.part == queuekey.Taken && queuekey.DeletedInFlight(string(k.Value)) }
	for name, jobs := range queues {
		for id, j := range jobs {
			if j.inInput.has(queuekey.Data) || !slices.ContainsFunc(j.keys, isHold) {
				continue
			}
			switch _, err := l.c.Get(ctx, queuekey.Key(name, queuekey.Data, id)); {
			case err == nil:
				l.count.ofKnownJobs.Add(int64(len(j.keys)))
				delete(jobs, id)
			case !errors.Is(err, client.ErrNotFound) && !errors.Is(err, client.ErrPermissionDenied):
				return err
			}
		}
	}
	return nil
}

// advancePastJobs raises the cluster's revision if the ID of a job has a later one. Jobs are delivered in the order of
// their IDs, so new jobs would otherwise overtake those of another cluster.
func (l *fileLoad) advancePastJobs(ctx context.Context, queues heldQueues) error {
	var latest uint64
	for _, jobs := range queues {
		for id := range jobs {
			latest = max(latest, queuekey.RevisionIn(id))
		}
	}
	if latest <= l.c.Revision() {
		return nil
	}
	const overtaken = "warning: new jobs are delivered before the loaded ones until the cluster reaches revision %d, because %s"
	if l.keepRevision {
		l.log.printf(overtaken, latest, "--keep-revision is set")
		return nil
	}
	revision, err := l.c.AdvanceRevision(ctx, latest)
	if refusesAdvance(err) {
		l.log.printf(overtaken, latest, "advancing it requires admin permission and an upgraded cluster: "+cli.OneLine(err))
		return nil
	}
	if err == nil {
		l.log.printf("advanced the revision to %d and compacted the history, so that new jobs follow the loaded ones", revision)
	}
	return err
}

// refusesAdvance reports whether AdvanceRevision has failed for a reason that a retry does not remove.
func refusesAdvance(err error) bool {
	refusal, ok := errors.AsType[*client.Error](err)
	return ok && refusal.Status != 0 && (!refusal.Retryable || refusal.Code == "upgrading")
}
