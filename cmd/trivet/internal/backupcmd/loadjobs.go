package backupcmd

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
	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/kvfile"
	"trivet/store"
)

// A job consists of several keys (see store/queue.go). Workers and expiry would act on a partially written job,
// so a load cannot write its keys one by one. Instead:
//
//   1. Payloads and settings are written like other keys. Nothing acts on a payload alone.
//   2. The queue is listed. A job that already has a state keeps it: it may have run since an earlier load.
//   3. Every other job gets its remaining keys in one transaction, in the order of delivery.
//   4. Groups with blocked jobs are advanced, because the job that held the group may have finished before the
//      blocked jobs were written.
//
// A load that is interrupted at any point can therefore be repeated.

const (
	// queueWriters is the number of queues that are written at once.
	queueWriters = 64
	// jobTxnOps is the maximum number of operations in a transaction. commitUnits splits the transaction if the
	// members' limit is lower.
	jobTxnOps = store.DefaultMaxTxnOps
)

// jobPart identifies one of a job's keys. Each value is a single bit, so the type also represents a set of
// parts.
type jobPart uint16

const (
	partData jobPart = 1 << iota
	partJobs
	partTaken
	partTries
	partDelayed
	partDead
	partGroup
	partError
	partUnique

	// stateParts are the keys that give a job a state. A job that has none of them but has partGroup is blocked
	// by its group.
	stateParts = partJobs | partTaken | partDelayed | partDead
)

var partsByName = map[string]jobPart{
	"data": partData, "jobs": partJobs, "taken": partTaken, "tries": partTries, "delayed": partDelayed,
	"dead": partDead, "group": partGroup, "error": partError, "unique": partUnique,
}

// parseJobKey splits a key of the form queues/NAME/PART/ID. For any other key, part is 0.
func parseJobKey(key string) (queue, id string, part jobPart) {
	rest, ok := strings.CutPrefix(key, "queues/")
	if !ok {
		return "", "", 0
	}
	queue, rest, _ = strings.Cut(rest, "/")
	name, id, _ := strings.Cut(rest, "/")
	if queue == "" || id == "" {
		return "", "", 0
	}
	return queue, id, partsByName[name]
}

// isTimer reports whether the expiry of a key changes a job's state.
func isTimer(key []byte) bool {
	_, _, part := parseJobKey(string(key))
	return part&(partTaken|partDelayed|partDead) != 0
}

// heldJob is a job of the input whose keys are held back until loadJobs writes them.
type heldJob struct {
	id string
	// keys are the job's keys, except its payload.
	keys []heldKey
	// inInput and inCluster are the sets of the job's parts that exist in the input and in the cluster.
	inInput, inCluster jobPart
}

type heldKey struct {
	kvfile.Pair
	part jobPart
}

func (j *heldJob) group() string {
	for _, k := range j.keys {
		if k.part == partGroup {
			return string(k.Value)
		}
	}
	return ""
}

// holdsGroup reports whether a job blocks the other jobs of its group: it is ready, in flight or waiting for a
// retry.
func (j *heldJob) holdsGroup() bool {
	const retrying = partDelayed | partTries
	return j.group() != "" && (j.inInput&(partJobs|partTaken) != 0 || j.inInput&retrying == retrying)
}

// heldQueues has the jobs of the input, by queue and ID.
type heldQueues map[string]map[string]*heldJob

// hold records p in queues if it is a key of a job, and reports whether p is held back for loadJobs. A payload
// is recorded, but not held back.
func (l *fileLoad) hold(queues heldQueues, p kvfile.Pair) bool {
	queue, id, part := parseJobKey(string(p.Key))
	if part == 0 || part != partData && len(p.Value) > store.MaxJobErrorBytes { // no queue writes such a large value, so this is an ordinary key
		return false
	}
	if queues[queue] == nil {
		queues[queue] = map[string]*heldJob{}
	}
	j := queues[queue][id]
	if j == nil {
		j = &heldJob{id: id}
		queues[queue][id] = j
	}
	j.inInput |= part
	switch earlier := slices.IndexFunc(j.keys, func(k heldKey) bool { return k.part == part }); {
	case part == partData:
		return false
	case earlier < 0:
		j.keys = append(j.keys, heldKey{p, part})
	case l.ifAbsent:
		l.count.kept.Add(1)
	default:
		j.keys[earlier].Pair = p
		l.count.loaded.Add(1)
	}
	return true
}

// releaseFragments removes the jobs whose payload is not in the input, and passes their keys to write. It keeps the
// order of the input, because that becomes the order of delivery.
func (queues heldQueues) releaseFragments(write func(kvfile.Pair) error) error {
	var fragments []*heldKey
	for name, jobs := range queues {
		for id, j := range jobs {
			if j.inInput&partData != 0 {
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

// loadJobs writes the keys that were held back. All other keys must already have been written. After a failure,
// the transactions in flight still complete, so that they are counted.
func (l *fileLoad) loadJobs(ctx context.Context, queues heldQueues) error {
	writers, failed := errgroup.WithContext(ctx)
	writers.SetLimit(queueWriters)
	for name, jobs := range queues {
		writers.Go(func() error {
			if failed.Err() != nil {
				return nil
			}
			return l.loadQueue(ctx, name, jobs)
		})
	}
	return cmp.Or(writers.Wait(), ctx.Err())
}

func (l *fileLoad) loadQueue(ctx context.Context, name string, jobs map[string]*heldJob) error {
	prefix := "queues/" + name + "/"
	begun, err := l.listJobs(ctx, prefix, jobs)
	if err != nil {
		return err
	}
	advance, err := l.canAdvanceGroups(ctx, prefix, jobs)
	if err != nil {
		return err
	}
	if !advance { // a holder that is loaded as blocked might never become ready
		clear(begun)
	}
	var (
		batch     [][]client.Op
		ops       int
		waiting   = map[string]bool{} // the groups that have blocked jobs
		stateless int64
	)
	for j := range inDeliveryOrder(jobs) {
		group, skip := j.group(), jobPart(0)
		if j.holdsGroup() && begun[group] { // another job may hold the group, so load this one as blocked
			skip = stateParts
		}
		if advance && group != "" && j.inInput&stateParts&^skip == 0 {
			waiting[group] = true
		}
		if j.inCluster&(stateParts|partGroup) != 0 || j.inCluster&partData == 0 { // the cluster has the job already or, if its payload is gone, a worker has just finished it
			l.count.ofKnownJobs.Add(int64(len(j.keys)))
			continue
		}
		if j.holdsGroup() {
			begun[group] = true
		} else if j.inInput&(stateParts|partGroup) == 0 {
			stateless++
		}
		var puts []client.Op
		for _, k := range j.keys {
			switch {
			case k.part&skip != 0:
				l.count.ofBusyGroups.Add(1)
			case l.ifAbsent && k.part&j.inCluster != 0:
				l.count.kept.Add(1)
			default:
				puts = append(puts, opPut(k.Pair))
			}
		}
		if ops+len(puts) > jobTxnOps {
			if err := l.commitJobs(ctx, batch); err != nil {
				return err
			}
			batch, ops = batch[:0], 0
		}
		if len(puts) > 0 {
			batch, ops = append(batch, puts), ops+len(puts)
		}
	}
	if err := l.commitJobs(ctx, batch); err != nil {
		return err
	}
	if stateless > 0 {
		l.log.printf("warning: queue %.200q has %s with a payload but no state: trivet queue retry NAME ID makes such a job ready", name, plural(stateless, "job"))
	}
	return l.advanceGroups(ctx, prefix, slices.Sorted(maps.Keys(waiting)))
}

// listJobs sets inCluster for each job, and returns the groups that have jobs in the cluster.
func (l *fileLoad) listJobs(ctx context.Context, prefix string, jobs map[string]*heldJob) (groups map[string]bool, _ error) {
	reset := func(parts jobPart) {
		groups = map[string]bool{}
		for _, j := range jobs {
			j.inCluster = parts
		}
	}
	visit := func(key, value string) {
		_, id, part := parseJobKey(key)
		if part == partGroup {
			groups[value] = true
		}
		if j := jobs[id]; j != nil {
			j.inCluster |= part
		}
	}
	reset(0)
	err := l.listQueue(ctx, prefix, visit)
	switch {
	case errors.Is(err, client.ErrCompacted): // fall back to a stream, which survives compaction but also transfers the payloads
		reset(0)
		stream := l.source
		stream.Prefix = prefix
		err = stream.Each(ctx, func(it connect.StreamedItem) error {
			visit(string(it.Key64)+*cmp.Or(it.Key, new("")), string(it.Value64)+*cmp.Or(it.Value, new("")))
			return nil
		})
	case errors.Is(err, client.ErrPermissionDenied):
		l.log.printf("warning: the token cannot read all of %.200q, so jobs that are already there may run twice", prefix)
		reset(partData)
		err = l.readHeldKeys(ctx, jobs, visit)
	}
	return groups, err
}

// readHeldKeys calls visit, one call at a time, for each held key that exists in the cluster. A token that may write
// these keys may also read them.
func (l *fileLoad) readHeldKeys(ctx context.Context, jobs map[string]*heldJob, visit func(key, value string)) error {
	var mu sync.Mutex
	readers, ctx := errgroup.WithContext(ctx)
	readers.SetLimit(loadWriters)
	for _, j := range jobs {
		for _, k := range j.keys {
			readers.Go(func() error {
				item, err := l.c.Get(ctx, string(k.Key))
				if errors.Is(err, client.ErrNotFound) {
					return nil
				} else if err != nil {
					return err
				}
				mu.Lock()
				defer mu.Unlock()
				visit(string(k.Key), string(item.Value))
				return nil
			})
		}
	}
	return readers.Wait()
}

// listQueue calls visit for the keys of a queue's jobs. It lists the payloads last, so that a job that finishes
// during the listing cannot appear to have a payload but no state, which would cause it to be loaded again.
func (l *fileLoad) listQueue(ctx context.Context, prefix string, visit func(key, value string)) error {
	for _, list := range []iter.Seq2[client.Item, error]{
		l.c.List(ctx, client.Between(prefix+"dead/", prefix+"unique0")), // every part except data/
		l.c.List(ctx, client.Prefix(prefix+"data/"), client.KeysOnly()),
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
func (l *fileLoad) commitJobs(ctx context.Context, jobs [][]client.Op) error {
	written, unknown, err := l.commitUnits(ctx, jobs)
	l.count.unknown.Add(unknown)
	l.log.progress.Show("loaded %d keys", l.count.loaded.Add(written))
	return err
}

// commitUnits commits lists of operations in one transaction or, if that is too large, in several, without splitting
// a list. It returns how many operations were applied, and how many may have been.
func (l *fileLoad) commitUnits(ctx context.Context, units [][]client.Op) (applied, unknown int64, _ error) {
	ops := slices.Concat(units...)
	if len(ops) == 0 {
		return 0, 0, nil
	}
	switch _, err := l.c.Txn().Then(ops...).Commit(ctx); {
	case err == nil:
		return int64(len(ops)), 0, nil
	case errors.Is(err, client.ErrUnknown):
		return 0, int64(len(ops)), err
	case !errors.Is(err, client.ErrTooLarge) || len(units) == 1:
		return 0, 0, err
	}
	first, unknown, err := l.commitUnits(ctx, units[:len(units)/2])
	if err != nil {
		return first, unknown, err
	}
	second, unknown, err := l.commitUnits(ctx, units[len(units)/2:])
	return first + second, unknown, err
}

// canAdvanceGroups reports whether any job has a group and the token permits advanceGroups. It warns if only the
// permission is missing.
func (l *fileLoad) canAdvanceGroups(ctx context.Context, prefix string, jobs map[string]*heldJob) (bool, error) {
	for _, j := range jobs {
		if j.group() == "" {
			continue
		}
		// The else branch never runs, but the token needs the permissions of both branches.
		taken, member := placeholderKeys(prefix, 0)
		_, err := l.c.Txn().Else(client.OpDelete(taken), client.OpDelete(member)).Commit(ctx)
		if errors.Is(err, client.ErrPermissionDenied) {
			l.log.printf("warning: the token cannot write all of %.200q, so two jobs of a group may run at once, or the group may stay blocked until you repeat the load with a token that can", prefix)
			return false, nil
		}
		return err == nil, err
	}
	return false, nil
}

// placeholderKeys returns the keys of the i-th placeholder of advanceGroups.
func placeholderKeys(prefix string, i int) (taken, member string) {
	return fmt.Sprint(prefix, "taken/trivet-load-", i), fmt.Sprint(prefix, "group/trivet-load-", i)
}

// advanceGroups makes the next job of each group ready, unless another job holds the group. Only the state
// machine can decide that atomically, and it does so when a holder is removed. So advanceGroups adds and then
// removes a placeholder holder for each group. The placeholder consists of the two keys of a job that was
// deleted in flight, so no worker can receive it. The keys expire if the load is interrupted.
func (l *fileLoad) advanceGroups(ctx context.Context, prefix string, groups []string) error {
	ttl := client.WithTTL(5 * time.Second)
	for some := range slices.Chunk(groups, jobTxnOps/2) {
		var enter, leave [][]client.Op
		for i, group := range some {
			taken, member := placeholderKeys(prefix, i)
			enter = append(enter, []client.Op{client.OpPut(taken, []byte("deleted:"), ttl), client.OpPut(member, []byte(group), ttl)})
			leave = append(leave, []client.Op{client.OpDelete(taken), client.OpDelete(member)})
		}
		for _, units := range [][][]client.Op{enter, leave} {
			if _, _, err := l.commitUnits(ctx, units); err != nil {
				return err
			}
		}
	}
	return nil
}
