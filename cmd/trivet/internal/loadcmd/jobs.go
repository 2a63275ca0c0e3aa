package loadcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/kvfile"
	"trivet/internal/prefix"
	"trivet/internal/queuekey"
	"trivet/store"
)

// A job consists of several keys (see package queuekey). Workers and expiry would act on a partially written job,
// so a load cannot write its keys one by one. Instead:
//
//   1. Payloads and settings are written with the other keys (payload.go). Nothing acts on a payload alone.
//   2. The queue is listed. A job that already has a state keeps it: it may have run since an earlier load.
//   3. Every other job gets its remaining keys in one transaction, in the order of delivery.
//   4. Groups with blocked jobs are advanced, because the job that held the group may have finished before the
//      blocked jobs were written.
//
// If the cluster already has jobs of a group, the job that held that group in the input waits for its turn too, and
// loses any retry delay or receipt. A canceled job keeps its receipt, because it is deleted when that expires.
//
// A load that is interrupted at any point can therefore be repeated.

const (
	// queueWriters is the number of queues that are written at once.
	queueWriters = 64
	// jobTxnOps is the maximum number of operations in a transaction. commitUnits splits the transaction if the
	// members' limit is lower.
	jobTxnOps = store.DefaultMaxTxnOps
)

// jobParts is a set of the parts of a job.
type jobParts uint16

func (s jobParts) has(part queuekey.Part) bool { return s&(1<<part) != 0 }
func (s *jobParts) add(part queuekey.Part)     { *s |= 1 << part }

// enqueued reports whether a job with these parts has a state, or is blocked by its group.
func (s jobParts) enqueued() bool { return queuekey.HasState(s.has) || s.has(queuekey.Group) }

// parseJobKey is queuekey.Parse, except that ok is false for a setting.
func parseJobKey[T string | []byte](key T) (queue string, part queuekey.Part, id string, ok bool) {
	queue, part, id, ok = queuekey.Parse(string(key))
	return queue, part, id, ok && part != queuekey.Settings
}

// isJobKey reports whether a key is one of those in which a job is stored.
func isJobKey(key []byte) bool {
	_, _, _, ok := parseJobKey(key)
	return ok
}

// isTimer reports whether the expiry of a key changes a job's state.
func isTimer(key []byte) bool {
	_, part, _, ok := parseJobKey(key)
	return ok && part.IsTimer()
}

// needsExpiry reports whether a pair is a timer that must end. Only a dead letter without a retention has none.
func needsExpiry(p kvfile.Pair) bool {
	_, part, _, ok := parseJobKey(p.Key)
	return ok && part.IsTimer() && (part != queuekey.Dead || p.Lease != 0)
}

// heldJob is a job of the input whose keys are held back until jobWriter.write writes them.
type heldJob struct {
	id string
	// keys are the job's keys, except its payload.
	keys []heldKey
	// inInput and inCluster are the sets of the job's parts that exist in the input and in the cluster.
	inInput, inCluster jobParts
}

type heldKey struct {
	kvfile.Pair
	part queuekey.Part
}

func (j *heldJob) group() string {
	for _, k := range j.keys {
		if k.part == queuekey.Group {
			return string(k.Value)
		}
	}
	return ""
}

func (j *heldJob) holdsGroup() bool { return j.group() != "" && queuekey.HoldsGroup(j.inInput.has) }

// heldQueues has the jobs of the input, by queue and ID.
type heldQueues map[string]map[string]*heldJob

// A jobWriter holds back the keys of jobs during a plain load, and writes them last.
type jobWriter struct {
	*fileLoad
	count  *writeCounts
	queues heldQueues
}

// hold records p in queues if it is a key of a job, and reports whether p is held back. A payload
// is recorded, but not held back.
func (w *jobWriter) hold(p kvfile.Pair) bool {
	queue, part, id, ok := parseJobKey(p.Key)
	if !ok || part != queuekey.Data && len(p.Value) > store.MaxJobErrorBytes { // no queue writes such a large value, so this is an ordinary key
		return false
	}
	if w.queues[queue] == nil {
		w.queues[queue] = map[string]*heldJob{}
	}
	j := w.queues[queue][id]
	if j == nil {
		j = &heldJob{id: id}
		w.queues[queue][id] = j
	}
	j.inInput.add(part)
	switch earlier := slices.IndexFunc(j.keys, func(k heldKey) bool { return k.part == part }); {
	case part == queuekey.Data:
		return false
	case earlier < 0:
		j.keys = append(j.keys, heldKey{p, part})
	case w.ifAbsent:
		w.count.kept.Add(1)
	default:
		j.keys[earlier].Pair = p
		w.count.loaded.Add(1)
	}
	return true
}

// releaseFragments removes the jobs whose payload is not in the input, and passes their keys to write. It keeps the
// order of the input, because that becomes the order of delivery.
func (queues heldQueues) releaseFragments(write func(kvfile.Pair) error) error {
	var fragments []*heldKey
	for name, jobs := range queues {
		for id, j := range jobs {
			if j.inInput.has(queuekey.Data) {
				continue
			}
			delete(jobs, id)
			for i := range j.keys {
				fragments = append(fragments, &j.keys[i])
			}
		}
		if len(jobs) == 0 {
			delete(queues, name)
		}
	}
	slices.SortFunc(fragments, func(a, b *heldKey) int { return cmp.Compare(a.Line, b.Line) })
	for _, k := range fragments {
		if err := write(k.Pair); err != nil {
			return err
		}
	}
	return nil
}

// write writes the keys that were held back. All other keys must already have been written. After a failure,
// the transactions in flight still complete, so that they are counted.
func (w *jobWriter) write(ctx context.Context) error {
	if err := w.advancePastJobs(ctx); err != nil {
		return err
	}
	writers, failed := errgroup.WithContext(ctx)
	writers.SetLimit(queueWriters)
	for name, jobs := range w.queues {
		writers.Go(func() error {
			if failed.Err() != nil {
				return nil
			}
			return w.loadQueue(ctx, name, jobs)
		})
	}
	return cmp.Or(writers.Wait(), ctx.Err())
}

// endCanceled gives each canceled job whose receipt was left out one that expires at once, which deletes the job.
// Without a receipt, it would pass for a job that waits for its group, or that has lost its state.
func (w *jobWriter) endCanceled(omittedReceipts []string) {
	for _, key := range omittedReceipts {
		queue, _, id, _ := parseJobKey(key)
		if j := w.queues[queue][id]; j != nil && !queuekey.HasState(j.inInput.has) {
			j.keys = append(j.keys, heldKey{kvfile.Pair{Key: []byte(key), TTL: time.Second}, queuekey.Taken})
			j.inInput.add(queuekey.Taken)
		}
	}
}

// dropRejected removes the jobs whose payload was rejected.
func (w *jobWriter) dropRejected(payloads *sync.Map) {
	for key := range payloads.Range {
		queue, _, id, _ := queuekey.Parse(key.(string))
		if j := w.queues[queue][id]; j != nil {
			w.count.ofRejectedJobs.Add(int64(len(j.keys)))
			delete(w.queues[queue], id)
		}
	}
}

// dropStaleHolds removes the remains of jobs that were deleted in flight, if the cluster has a job with the same ID.
// They would replace its receipt and group, and could delete it when they expire.
func (w *jobWriter) dropStaleHolds(ctx context.Context) error {
	isHold := func(k heldKey) bool { return k.part == queuekey.Taken && queuekey.DeletedInFlight(string(k.Value)) }
	for name, jobs := range w.queues {
		for id, j := range jobs {
			if j.inInput.has(queuekey.Data) || !slices.ContainsFunc(j.keys, isHold) {
				continue
			}
			switch _, err := w.c.Get(ctx, queuekey.Key(name, queuekey.Data, id)); {
			case err == nil:
				w.count.ofKnownJobs.Add(int64(len(j.keys)))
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
func (w *jobWriter) advancePastJobs(ctx context.Context) error {
	var latest uint64
	for _, jobs := range w.queues {
		for id := range jobs {
			latest = max(latest, queuekey.RevisionIn(id))
		}
	}
	if latest <= w.c.Revision() {
		return nil
	}
	const overtaken = "warning: new jobs are delivered before the loaded ones until the cluster reaches revision %d, because %s"
	if w.keepRevision {
		w.log.printf(overtaken, latest, "--keep-revision is set")
		return nil
	}
	revision, err := w.c.AdvanceRevision(ctx, latest)
	if refusesAdvance(err) {
		w.log.printf(overtaken, latest, "advancing it requires admin permission: "+cli.OneLine(err))
		return nil
	}
	if err == nil {
		w.log.printf("advanced the revision to %d and compacted the history, so that new jobs follow the loaded ones", revision)
	}
	return err
}

// refusesAdvance reports whether AdvanceRevision has failed for a reason that a retry does not remove.
func refusesAdvance(err error) bool {
	refusal, ok := errors.AsType[*client.Error](err)
	return ok && refusal.Status != 0 && !refusal.Retryable
}

func (w *jobWriter) loadQueue(ctx context.Context, name string, jobs map[string]*heldJob) error {
	begun, err := w.listJobs(ctx, name, jobs)
	if err != nil {
		return err
	}
	if err := w.checkGroupPermission(ctx, name, jobs); err != nil {
		return err
	}
	var (
		batch     [][]client.Op
		ops       int
		waiting   = map[string]bool{} // the groups that have blocked jobs
		stateless int64
	)
	for j := range inDeliveryOrder(jobs) {
		group := j.group()
		// Another job may hold the group, so this one is loaded without its state.
		blocked := j.holdsGroup() && begun[group] && !queuekey.Canceled(j.inInput.has)
		if group != "" && (blocked || !queuekey.HasState(j.inInput.has)) {
			waiting[group] = true
		}
		if j.inCluster.enqueued() || !j.inCluster.has(queuekey.Data) { // the cluster has the job already or, if its payload is gone, a worker has just finished it
			w.count.ofKnownJobs.Add(int64(len(j.keys)))
			continue
		}
		if j.holdsGroup() {
			begun[group] = true
		} else if !j.inInput.enqueued() {
			stateless++
		}
		var puts []client.Op
		for _, k := range j.keys {
			switch {
			case blocked && k.part.IsState():
				w.count.ofBusyGroups.Add(1)
			case w.ifAbsent && j.inCluster.has(k.part):
				w.count.kept.Add(1)
			default:
				puts = append(puts, opPut(k.Pair))
			}
		}
		if ops+len(puts) > jobTxnOps {
			if err := w.commitJobs(ctx, batch); err != nil {
				return err
			}
			batch, ops = batch[:0], 0
		}
		if len(puts) > 0 {
			batch, ops = append(batch, puts), ops+len(puts)
		}
	}
	if err := w.commitJobs(ctx, batch); err != nil {
		return err
	}
	if stateless > 0 {
		w.log.printf("warning: queue %.200q has %s with a payload but no state: trivet queue retry NAME ID makes such a job ready", name, cli.Plural(stateless, "job"))
	}
	return w.advanceGroups(ctx, name, slices.Sorted(maps.Keys(waiting)))
}

// listJobs sets inCluster for each job, and returns the groups that have jobs in the cluster.
func (w *jobWriter) listJobs(ctx context.Context, name string, jobs map[string]*heldJob) (groups map[string]bool, _ error) {
	reset := func() {
		groups = map[string]bool{}
		for _, j := range jobs {
			j.inCluster = 0
		}
	}
	visit := func(key, value string) {
		_, part, id, ok := parseJobKey(key)
		if !ok {
			return
		}
		if part == queuekey.Group {
			groups[value] = true
		}
		if j := jobs[id]; j != nil {
			j.inCluster.add(part)
		}
	}
	reset()
	err := w.listQueue(ctx, name, visit)
	switch {
	case errors.Is(err, client.ErrCompacted): // fall back to a stream, which survives compaction but also transfers the payloads
		reset()
		stream := w.source
		stream.Prefix = queuekey.QueuePrefix(name)
		err = stream.Each(ctx, func(it connect.StreamedItem) error {
			visit(string(bytesOf(it.Key, it.Key64)), string(bytesOf(it.Value, it.Value64)))
			return nil
		})
	case errors.Is(err, client.ErrPermissionDenied):
		err = partlyPermitted(name, err)
	}
	return groups, err
}

// partlyPermitted explains a denied request. Without the whole queue, a load could run a job twice, or block a group.
func partlyPermitted(name string, err error) error {
	return fmt.Errorf("to enqueue the jobs, repeat the load with a token that can write all of %.200q: %w", queuekey.QueuePrefix(name), err)
}

// listQueue calls visit for the keys of a queue's jobs. It lists the payloads last, so that a job that finishes
// during the listing cannot appear to have a payload but no state, which would cause it to be loaded again.
func (w *jobWriter) listQueue(ctx context.Context, name string, visit func(key, value string)) error {
	payloads := queuekey.Key(name, queuekey.Data, "")
	for _, list := range []iter.Seq2[client.Item, error]{
		w.c.List(ctx, client.Between(string(prefix.End(payloads)), string(prefix.End(queuekey.QueuePrefix(name))))), // all other parts sort after the payloads
		w.c.List(ctx, client.Prefix(payloads), client.KeysOnly()),
	} {
		for item, err := range list {
			if err != nil {
				return err
			}
			visit(item.Key, string(item.Value))
		}
	}
	return nil
}

// inDeliveryOrder yields the jobs by ID, except that the holder of a group precedes its other jobs.
func inDeliveryOrder(jobs map[string]*heldJob) iter.Seq[*heldJob] {
	return func(yield func(*heldJob) bool) {
		sorted := slices.SortedFunc(maps.Values(jobs), func(a, b *heldJob) int { return strings.Compare(a.id, b.id) })
		holders := map[string]*heldJob{}
		for _, j := range slices.Backward(sorted) {
			if j.holdsGroup() {
				holders[j.group()] = j
			}
		}
		begun := map[string]bool{}
		for _, j := range sorted {
			holder := holders[j.group()]
			if holder != nil && !begun[j.group()] {
				if begun[j.group()] = true; !yield(holder) {
					return
				}
			}
			if j != holder && !yield(j) {
				return
			}
		}
	}
}

// commitJobs writes jobs in order, each atomically, and counts their keys.
func (w *jobWriter) commitJobs(ctx context.Context, jobs [][]client.Op) error {
	written, unknown, err := w.commitUnits(ctx, jobs)
	w.count.unknown.Add(unknown)
	w.log.progress.Show("loaded %d keys", w.count.loaded.Add(written))
	return err
}

// commitUnits commits lists of operations in one transaction or, if that is too large, in several, without splitting
// a list. It returns how many operations were applied, and how many may have been.
func (w *jobWriter) commitUnits(ctx context.Context, units [][]client.Op) (applied, unknown int64, _ error) {
	ops := slices.Concat(units...)
	if len(ops) == 0 {
		return 0, 0, nil
	}
	switch _, err := w.c.Txn().Then(ops...).Commit(ctx); {
	case err == nil:
		return int64(len(ops)), 0, nil
	case errors.Is(err, client.ErrUnknown):
		return 0, int64(len(ops)), err
	case !errors.Is(err, client.ErrTooLarge) || len(units) == 1:
		return 0, 0, err
	}
	first, unknown, err := w.commitUnits(ctx, units[:len(units)/2])
	if err != nil {
		return first, unknown, err
	}
	second, unknown, err := w.commitUnits(ctx, units[len(units)/2:])
	return first + second, unknown, err
}

// checkGroupPermission fails if any job has a group, and the token does not permit advanceGroups.
func (w *jobWriter) checkGroupPermission(ctx context.Context, name string, jobs map[string]*heldJob) error {
	for _, j := range jobs {
		if j.group() == "" {
			continue
		}
		// The else branch never runs, but the token needs the permissions of both branches.
		taken, member := placeholderKeys(name, 0)
		_, err := w.c.Txn().Else(client.OpDelete(taken), client.OpDelete(member)).Commit(ctx)
		if errors.Is(err, client.ErrPermissionDenied) {
			return partlyPermitted(name, err)
		}
		return err
	}
	return nil
}

// placeholderKeys returns the keys of the i-th placeholder of advanceGroups.
func placeholderKeys(name string, i int) (taken, member string) {
	id := fmt.Sprint("trivet-load-", i)
	return queuekey.Key(name, queuekey.Taken, id), queuekey.Key(name, queuekey.Group, id)
}

// advanceGroups makes the next job of each group ready, unless another job holds the group. Only the state
// machine can decide that atomically, and it does so when a holder is removed. So advanceGroups adds and then
// removes a placeholder holder for each group. The placeholder consists of the two keys of a job that was
// deleted in flight, so no worker can receive it. The keys expire if the load is interrupted.
func (w *jobWriter) advanceGroups(ctx context.Context, name string, groups []string) error {
	ttl := client.WithTTL(5 * time.Second)
	for some := range slices.Chunk(groups, jobTxnOps/2) {
		var enter, leave [][]client.Op
		for i, group := range some {
			taken, member := placeholderKeys(name, i)
			enter = append(enter, []client.Op{client.OpPut(taken, []byte(queuekey.DeletedReceipt), ttl), client.OpPut(member, []byte(group), ttl)})
			leave = append(leave, []client.Op{client.OpDelete(taken), client.OpDelete(member)})
		}
		for _, units := range [][][]client.Op{enter, leave} {
			if _, _, err := w.commitUnits(ctx, units); err != nil {
				return err
			}
		}
	}
	return nil
}
